//! Whether the memory of the machine, or of its container, is enough for a configuration.

use std::{fs, io::Read, path::Path};

use base::{
    config::Config,
    data_dir::files::SEGMENTS_DIR,
    memory::{Budget, Limit},
};
use store::segment::{SegmentHead, format::HEADER_BYTES, parse_name, parse_stub_name};

use super::{Finding, size};

const WHAT: &str = "memory";

/// With TLS and full buffers. Those few that get large buffers are not counted.
const THOUSAND_CONNECTIONS_BYTES: u64 = 100 << 20;

pub(super) fn examine(config: &Config, limit: Limit) -> Finding {
    match machine_bytes().into_iter().chain((limit.0 > 0).then_some(limit.0)).min() {
        Some(there) => judge(config, ledger_segment_bytes(&config.node.data_dir), there, limit),
        None => Finding::good(WHAT, "cannot determine the amount of memory"),
    }
}

/// `stored` is the segment size that the ledger has, which grows only within every member's memory.
fn judge(config: &Config, stored: Option<u64>, there: u64, limit: Limit) -> Finding {
    let segment_bytes = stored.unwrap_or(config.storage.segment_size);
    let needed = config.memory_needed(segment_bytes);
    let readers: u64 = Budget::within(limit).usage().map(|share| share.bytes_max as u64).sum();
    let segments = match stored {
        Some(_) => format!("this ledger's segments of {}", size(segment_bytes)),
        None => {
            format!("segments of {} (more if it joins a ledger with larger segments)", size(segment_bytes))
        }
    };
    let found = format!(
        "{} in total. Under full load a node uses up to {} with {segments}; hundreds of large concurrent reads can add {}, and \
         each 1,000 connections up to {}",
        size(there),
        size(needed),
        size(readers),
        size(THOUSAND_CONNECTIONS_BYTES)
    );
    if there < needed {
        Finding::bad(
            WHAT,
            format!("{found}. The node may run out of memory"),
            "add memory, or use --profile small-machine. A node keeps up to six segments in memory, and \
             an existing ledger's storage.segment_size cannot be lowered",
        )
    } else if there < needed + readers {
        Finding::doubtful(WHAT, found, "add memory, or limit concurrent reads with limits.max_connections")
    } else {
        Finding::good(WHAT, found)
    }
}

/// The size in the header of the newest segment or stub. Older ones may be from before a raise.
fn ledger_segment_bytes(data_dir: &Path) -> Option<u64> {
    let files = fs::read_dir(data_dir.join(SEGMENTS_DIR)).ok()?.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        Some((parse_name(&name).or_else(|| parse_stub_name(&name))?, entry.path()))
    });
    let mut header = [0; HEADER_BYTES];
    fs::File::open(files.max()?.1).ok()?.read_exact(&mut header).ok()?;
    // The header is not checked here, and no setting is that large.
    Some(SegmentHead::decode(&header).ok()?.segment_bytes).filter(|&bytes| bytes <= u32::MAX.into())
}

fn machine_bytes() -> Option<u64> {
    let about = fs::read_to_string("/proc/meminfo").ok()?;
    let total = about.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(total.trim().trim_end_matches(" kB").parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use base::config::{NodeArgs, Settings};
    use store::segment::file_name;
    use types::{SegmentId, Seq};

    use super::{super::Verdict, *};

    #[test]
    fn the_segments_of_an_existing_ledger_count_instead_of_the_setting() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(ledger_segment_bytes(dir.path()), None);
        fs::create_dir(dir.path().join(SEGMENTS_DIR)).unwrap();
        for (id, segment_bytes) in [(0, 4 << 20), (1, 64 << 20)] {
            let head = SegmentHead { id: SegmentId(id), first_seq: Seq(0), feature_level: 6, segment_bytes };
            fs::write(dir.path().join(SEGMENTS_DIR).join(file_name(head.id)), head.encode()).unwrap();
        }

        let there = 512 << 20;
        let config =
            Settings::load_within(&NodeArgs::default(), std::iter::empty(), Some(there)).unwrap().config;
        assert_eq!(
            judge(&config, ledger_segment_bytes(dir.path()), there, Limit(there)).verdict,
            Verdict::Bad
        );
        assert_eq!(judge(&config, None, there, Limit(there)).verdict, Verdict::Doubtful);
        assert_eq!(judge(&config, None, 4 * there, Limit(4 * there)).verdict, Verdict::Good);
    }
}
