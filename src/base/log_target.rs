//! The macros that log: `base::warn!` and its siblings, with the arguments of `tracing`'s.
//!
//! `tracing` takes the module's path for the target, and that begins with the name of the crate. Operators' filters and
//! alerts name targets such as `scribe_ledger::raft`, so these macros give that path in every crate.

const ROOT: &str = "scribe_ledger";

/// A module's path without the name of its crate.
const fn below_crate(path: &str) -> &[u8] {
    let (path, mut crate_end) = (path.as_bytes(), 0);
    while crate_end < path.len() && path[crate_end] != b':' {
        crate_end += 1;
    }
    path.split_at(crate_end).1
}

/// The length of the target for the module at `path`.
#[must_use]
pub const fn len(path: &str) -> usize {
    ROOT.len() + below_crate(path).len()
}

/// The target for the module at `path`; `N` is its [`len`].
#[must_use]
pub const fn bytes<const N: usize>(path: &str) -> [u8; N] {
    let mut target = [0; N];
    let (root, rest) = target.split_at_mut(ROOT.len());
    root.copy_from_slice(ROOT.as_bytes());
    rest.copy_from_slice(below_crate(path));
    target
}

/// The target of the calling module, as a constant.
#[macro_export]
#[doc(hidden)]
macro_rules! log_target {
    () => {{
        const BYTES: [u8; $crate::log_target::len(module_path!())] =
            $crate::log_target::bytes(module_path!());
        const TARGET: &str = match str::from_utf8(&BYTES) {
            Ok(target) => target,
            Err(_) => unreachable!(),
        };
        TARGET
    }};
}

/// Logs at level error.
#[macro_export]
#[doc(hidden)]
macro_rules! error {
    ($($argument:tt)+) => { ::tracing::event!(target: $crate::log_target!(), ::tracing::Level::ERROR, $($argument)+) };
}

/// Logs at level warn.
#[macro_export]
#[doc(hidden)]
macro_rules! warn {
    ($($argument:tt)+) => { ::tracing::event!(target: $crate::log_target!(), ::tracing::Level::WARN, $($argument)+) };
}

/// Logs at level info.
#[macro_export]
#[doc(hidden)]
macro_rules! info {
    ($($argument:tt)+) => { ::tracing::event!(target: $crate::log_target!(), ::tracing::Level::INFO, $($argument)+) };
}

/// Logs at level debug.
#[macro_export]
#[doc(hidden)]
macro_rules! debug {
    ($($argument:tt)+) => { ::tracing::event!(target: $crate::log_target!(), ::tracing::Level::DEBUG, $($argument)+) };
}

/// Logs at level trace.
#[macro_export]
#[doc(hidden)]
macro_rules! trace {
    ($($argument:tt)+) => { ::tracing::event!(target: $crate::log_target!(), ::tracing::Level::TRACE, $($argument)+) };
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_target_does_not_name_the_crate() {
        assert_eq!(crate::log_target!(), "scribe_ledger::log_target::tests");
        assert_eq!(&super::bytes("scribe_ledger_engine"), b"scribe_ledger");
    }
}
