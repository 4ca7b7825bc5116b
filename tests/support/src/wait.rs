//! Waiting for something to become true, with a deadline.

use std::{fs, path::Path, thread, time::Duration};

use tokio::time::Instant;

/// Far more than anything here takes on an idle machine: others may be using this one.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// For a server's timeout that must not strike. Whatever waits for it outlasts [`PATIENCE`].
pub const NEVER: Duration = Duration::from_mins(30);

/// The pause between two looks.
pub const STEP: Duration = Duration::from_millis(20);

/// What `look` finds, as soon as it finds anything.
#[track_caller]
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let give_up = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < give_up, "not within {PATIENCE:?}: {what}");
        thread::park_timeout(STEP);
    }
}

/// Until `holds`.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, || holds().then_some(()));
}

/// Asks again while a server gives up after its own time, which a slow machine can use up. An answer that came in less than
/// `waits` is returned whatever it says: that server has not waited.
#[track_caller]
pub fn outwait<T>(waits: Duration, gave_up: impl Fn(&T) -> bool, mut ask: impl FnMut() -> T) -> T {
    wait_for("the server gets it done in its own time", || {
        let began = Instant::now();
        Some(ask()).filter(|answer| !gave_up(answer) || began.elapsed() < waits)
    })
}

/// Moves an archive from `away` back to `place`, where a running node may be creating a new one at any moment.
#[track_caller]
pub fn restore_archive(away: &Path, place: &Path) {
    wait_until("the archive is back in its place", || {
        let _ = fs::remove_dir_all(place).or_else(|_| fs::remove_file(place));
        fs::rename(away, place).is_ok()
    });
}

/// [`wait_until`] for async tests. In a simulation the time is simulated.
pub async fn wait_until_async(what: &str, holds: impl FnMut() -> bool) {
    assert!(holds_within(PATIENCE, STEP / 4, holds).await, "not within {PATIENCE:?}: {what}");
}

/// Whether `holds` becomes true in time, looked at every `step`.
pub async fn holds_within(patience: Duration, step: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let give_up = Instant::now() + patience;
    while !holds() {
        if Instant::now() >= give_up {
            return false;
        }
        tokio::time::sleep(step).await;
    }
    true
}
