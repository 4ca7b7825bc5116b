//! What a node's configuration and memory say to the sizes of the ledger that [`replication::cluster::raise`] raises.

use base::config::{Config, ExtraConfig, value::format_size};
use replication::cluster::raise::{Offers, Size};
use store::state::settings::Settings;

const MIB: u64 = 1 << 20;

/// A default is no offer, nor is a profile's size: the ledger may have been given small sizes on purpose, for members that join later.
pub(super) fn offers(config: &Config, extra: &ExtraConfig) -> Offers {
    let (bytes, set) = (config.storage.segment_size, extra.set_limits);
    let segments = (set.segment_size && fits(config, extra, bytes)).then_some((Size::SegmentBytes, bytes));
    let keys = set.idempotency_keys.then_some((Size::IdempotencyKeys, config.limits.idempotency_keys_max));
    segments.into_iter().chain(keys).collect()
}

fn fits(config: &Config, extra: &ExtraConfig, segment_bytes: u64) -> bool {
    extra.memory_limit == 0 || config.memory_needed(segment_bytes) <= extra.memory_limit
}

/// Warns where the ledger's sizes will not become the configured ones.
pub(super) fn warn_of_differences(config: &Config, extra: &ExtraConfig, in_force: &Settings) {
    warn_of_segment_size(config, extra, in_force.segment_bytes);
    let (configured, kept) = (config.limits.idempotency_keys_max, in_force.idempotency_keys_max);
    let why = if configured < kept {
        "the limit cannot be lowered"
    } else if configured > kept && !extra.set_limits.idempotency_keys {
        "to raise the limit, set it explicitly on every member"
    } else {
        return;
    };
    base::warn!(
        "the ledger keeps up to {kept} idempotency keys, although limits.idempotency_keys_max is {configured}: {why}"
    );
}

fn warn_of_segment_size(config: &Config, extra: &ExtraConfig, in_force: u64) {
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
        "a default or a profile sizes only a new ledger. To raise the size for good, set it explicitly on every member, in the \
         configuration file"
            .to_owned()
    } else {
        return;
    };
    base::warn!(
        "the ledger keeps segments of {}, although storage.segment_size is {}: {why}",
        format_size(in_force),
        format_size(configured)
    );
}
