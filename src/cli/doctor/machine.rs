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
    let advice = "have chrony or systemd-timesyncd set it";
    if clock.now_ms() < BUILT_MS {
        return Finding::bad(WHAT, "it is years behind: records would carry that time for good", advice);
    }
    let allowed = config.limits.clock_skew_max_ms;
    match synchronised() {
        Some(true) => {
            Finding::good(WHAT, "it is kept right by others: records carry times that can be believed")
        }
        Some(false) => Finding::doubtful(
            WHAT,
            format!(
                "nobody keeps it right: records carry its time, and a member that is {allowed} ms off hands leadership over"
            ),
            advice,
        ),
        None => Finding::good(WHAT, "nothing tells whether others keep it right"),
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
        format!("a process may have {all} files and sockets: {} clients at a time", for_clients.min(wanted));
    match for_clients < wanted {
        true => Finding::doubtful(
            WHAT,
            format!("{found}, not limits.max_connections = {wanted}"),
            "raise the limit (ulimit -n, LimitNOFILE=), or lower the setting. A service has limits of its own",
        ),
        false => Finding::good(WHAT, found),
    }
}
