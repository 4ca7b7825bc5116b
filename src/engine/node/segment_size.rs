//! What a node's configuration and memory say to the ledger's segment size. [`replication::cluster::segment_size`] raises it.

use base::config::{Config, ExtraConfig, value::format_size};

const MIB: u64 = 1 << 20;

/// The size that this node would have the ledger's segments raised to. A default is no offer: the ledger may have been given small
/// segments on purpose, for members that join later.
pub(super) fn offer(config: &Config, extra: &ExtraConfig) -> Option<u64> {
    let bytes = config.storage.segment_size;
    (extra.set_limits.segment_size && fits(config, extra, bytes)).then_some(bytes)
}

fn fits(config: &Config, extra: &ExtraConfig, segment_bytes: u64) -> bool {
    extra.memory_limit == 0 || config.memory_needed(segment_bytes) <= extra.memory_limit
}

/// Warns where the ledger's size, `in_force`, will not become the configured one.
pub(super) fn warn_of_difference(config: &Config, extra: &ExtraConfig, in_force: u64) {
    let configured = config.storage.segment_size;
    let why = if configured > in_force && extra.set_limits.segment_size && !fits(config, extra, configured) {
        format!(
            "that size needs a memory limit of {}, and this node has {}",
            format_size(config.memory_needed(configured).next_multiple_of(MIB)),
            format_size(extra.memory_limit / MIB * MIB)
        )
    } else if configured < in_force && !fits(config, extra, in_force) {
        format!(
            "the size cannot be lowered, and this node may run out of memory below a limit of {}",
            format_size(config.memory_needed(in_force).next_multiple_of(MIB))
        )
    } else if configured < in_force {
        "the size cannot be lowered".to_owned()
    } else if configured > in_force && !extra.set_limits.segment_size {
        "to raise the size, set it explicitly on every member".to_owned()
    } else {
        return;
    };
    base::warn!(
        "the ledger keeps segments of {}, although storage.segment_size is {}: {why}",
        format_size(in_force),
        format_size(configured)
    );
}
