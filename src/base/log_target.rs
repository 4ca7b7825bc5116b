//! The macros that log: `base::warn!` and its siblings, with the arguments of `tracing`'s.
//!
//! `tracing` takes the module's path for the target, and that begins with the name of the crate. Operators' filters and
//! alerts name targets such as `scribe_ledger::raft`, so these macros give that path in every crate.

const ROOT: &str = "scribe_ledger";

/// Modules that have moved since a release, with the targets that they keep.
const MOVED: [(&str, &str); 14] = [
    ("scribe_ledger_replication::pipeline::replicate::entry_clock", "scribe_ledger::pipeline::entry_clock"),
    ("scribe_ledger_replication::pipeline::replicate::hand_over", "scribe_ledger::pipeline::hand_over"),
    ("scribe_ledger_replication::pipeline::apply::map", "scribe_ledger::pipeline::map"),
    ("scribe_ledger_replication::pipeline::seal::seal_signer", "scribe_ledger::pipeline::seal_signer"),
    ("scribe_ledger_replication::pipeline::seal::search_filters", "scribe_ledger::pipeline::search_filters"),
    ("scribe_ledger_engine::membership::changes", "scribe_ledger::membership::admin"),
    ("scribe_ledger_engine::membership::rejoin", "scribe_ledger::membership"),
    ("scribe_ledger_replication::cluster::raise", "scribe_ledger::cluster::segment_size"),
    ("scribe_ledger_engine::node::sizes", "scribe_ledger::node::segment_size"),
    ("scribe_ledger_engine::archiver::archive::adding", "scribe_ledger::archiver::archive"),
    ("scribe_ledger_engine::archiver::resume", "scribe_ledger::archiver::work"),
    ("scribe_ledger_verify", "scribe_ledger::verify"),
    ("scribe_ledger_engine::retention", "scribe_ledger::node::retention"),
    ("scribe_ledger_engine::node::lease_expiry", "scribe_ledger::node::expiry"),
];

/// Whether `path` is this module or one below it.
const fn is_within(path: &[u8], module: &[u8]) -> bool {
    let mut at = 0;
    while at < path.len() && at < module.len() && path[at] == module[at] {
        at += 1;
    }
    at == module.len() && (at == path.len() || path[at] == b':')
}

/// The two parts of the target for the module at `path`: a new start, and the rest of the path.
const fn parts(path: &str) -> (&'static [u8], &[u8]) {
    let (path, mut row) = (path.as_bytes(), 0);
    while row < MOVED.len() {
        let (module, target) = MOVED[row];
        if is_within(path, module.as_bytes()) {
            return (target.as_bytes(), path.split_at(module.len()).1);
        }
        row += 1;
    }
    let mut crate_end = 0;
    while crate_end < path.len() && path[crate_end] != b':' {
        crate_end += 1;
    }
    (ROOT.as_bytes(), path.split_at(crate_end).1)
}

/// The length of the target for the module at `path`.
#[must_use]
pub const fn len(path: &str) -> usize {
    let (start, rest) = parts(path);
    start.len() + rest.len()
}

/// The target for the module at `path`; `N` is its [`len`].
#[must_use]
pub const fn bytes<const N: usize>(path: &str) -> [u8; N] {
    let (mut target, (start, rest)) = ([0; N], parts(path));
    let (first, second) = target.split_at_mut(start.len());
    first.copy_from_slice(start);
    second.copy_from_slice(rest);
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

    #[test]
    fn a_module_that_has_moved_keeps_its_target() {
        use super::bytes;
        assert_eq!(&bytes("scribe_ledger_verify::archive::walk"), b"scribe_ledger::verify::archive::walk");
        assert_eq!(
            &bytes("scribe_ledger_engine::retention::leader"),
            b"scribe_ledger::node::retention::leader"
        );
        assert_eq!(&bytes("scribe_ledger_engine::node::lease_expiry"), b"scribe_ledger::node::expiry");
        assert_eq!(&bytes("scribe_ledger_engine::retentions"), b"scribe_ledger::retentions");
    }
}
