//! The machine: its clock, and how many files and sockets a process may have.

use base::{
    config::Config,
    env::{
        Clock,
        real::{descriptors_max, reserved_descriptors},
    },
};

use super::Finding;

pub(super) fn examine(config: &Config, clock: &dyn Clock) -> Vec<Finding> {
    vec![time(config, clock), descriptors(config)]
}

fn time(config: &Config, clock: &dyn Clock) -> Finding {
    const WHAT: &str = "clock";
    // This program is not older than the day on which it was made.
    const BUILT_MS: u64 = 1_735_689_600_000;
    let advice = "synchronize the clock with chrony or systemd-timesyncd";
    if clock.now_ms() < BUILT_MS {
        return Finding::bad(
            WHAT,
            "the clock is years behind: records would get permanently wrong timestamps",
            advice,
        );
    }
    let allowed = config.limits.clock_skew_max_ms;
    match synchronised() {
        Some(true) => Finding::good(WHAT, "synchronized: record timestamps are reliable"),
        Some(false) => Finding::doubtful(
            WHAT,
            format!(
                "not synchronized: record timestamps may be wrong, and a leader whose clock is {allowed} ms off hands \
                 over leadership"
            ),
            advice,
        ),
        None => Finding::good(WHAT, "synchronization status unknown"),
    }
}

/// Whether the kernel is told the right time again and again; `None` where it does not say.
#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
fn synchronised() -> Option<bool> {
    // SAFETY: a timex is plain numbers, for which zeros are values; without a mode the call only reads.
    let (state, status) = unsafe {
        let mut about: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&raw mut about), about.status)
    };
    (state >= 0).then_some(status & libc::STA_UNSYNC == 0)
}

#[cfg(not(target_os = "linux"))]
fn synchronised() -> Option<bool> {
    None
}

fn descriptors(config: &Config) -> Finding {
    const WHAT: &str = "descriptors";
    let (all, wanted) = (descriptors_max(), config.limits.max_connections as u64);
    let for_clients = all.saturating_sub(reserved_descriptors(all));
    let found =
        format!("the limit of {all} open files allows {} concurrent clients", for_clients.min(wanted));
    match for_clients < wanted {
        true => Finding::doubtful(
            WHAT,
            format!("{found}, fewer than limits.max_connections = {wanted}"),
            "raise the limit (ulimit -n, LimitNOFILE=), or lower the setting. A service's limits may differ from this shell's",
        ),
        false => Finding::good(WHAT, found),
    }
}
