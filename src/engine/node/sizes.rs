//! What a node's configuration and memory say to the sizes of the ledger that [`replication::cluster::raise`] raises.

use base::config::{Config, value::format_size};
use replication::cluster::raise::{Offers, Size};
use store::state::settings::Settings;

const MIB: u64 = 1 << 20;
const SEGMENT_KEY: &str = "storage.segment_size";
const IDEMPOTENCY_KEY: &str = "limits.idempotency_keys_max";

/// A default is no offer, nor is a profile's size: the ledger may have been given small sizes on purpose, for members that join later.
pub(super) fn offers(config: &Config) -> Offers {
    let bytes = config.storage.segment_size;
    let segments =
        (config.is_set_by_user(SEGMENT_KEY) && fits(config, bytes)).then_some((Size::SegmentBytes, bytes));
    let keys = config
        .is_set_by_user(IDEMPOTENCY_KEY)
        .then_some((Size::IdempotencyKeys, config.limits.idempotency_keys_max));
    segments.into_iter().chain(keys).collect()
}

fn fits(config: &Config, segment_bytes: u64) -> bool {
    config.node.memory_limit == 0 || config.memory_needed(segment_bytes) <= config.node.memory_limit
}

/// Warns where the ledger's sizes will not become the configured ones.
pub(super) fn warn_of_differences(config: &Config, in_force: &Settings) {
    warn_of_segment_size(config, in_force.segment_bytes);
    let (configured, kept) = (config.limits.idempotency_keys_max, in_force.idempotency_keys_max);
    let why = if configured < kept {
        "the limit cannot be lowered"
    } else if configured > kept && !config.is_set_by_user(IDEMPOTENCY_KEY) {
        "to raise the limit, set it explicitly on every member"
    } else {
        return;
    };
    base::warn!(
        "the ledger keeps up to {kept} idempotency keys, although limits.idempotency_keys_max is {configured}: {why}"
    );
}

fn warn_of_segment_size(config: &Config, in_force: u64) {
    let configured = config.storage.segment_size;
    let why = if configured > in_force && config.is_set_by_user(SEGMENT_KEY) && !fits(config, configured) {
        format!(
            "that size needs a memory limit of {}, and this node has {}",
            format_size(config.memory_needed(configured).next_multiple_of(MIB)),
            format_size(config.node.memory_limit / MIB * MIB)
        )
    } else if configured < in_force && !fits(config, in_force) {
        format!(
            "the size cannot be lowered, and this node may run out of memory below a limit of {}",
            format_size(config.memory_needed(in_force).next_multiple_of(MIB))
        )
    } else if configured < in_force {
        "the size cannot be lowered".to_owned()
    } else if configured > in_force && !config.is_set_by_user(SEGMENT_KEY) {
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
