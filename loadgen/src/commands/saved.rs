//! Runs that were saved with `--json`, as `compare` and `merge` read them.

use std::path::Path;

use base::wire::text::{as_utf8, without_mark};
use serde_json::{Deserializer, Value as Json};

/// The fields that make a workload what it is. The address and the seed do not.
pub const WORKLOAD: &str = "command workload shape file form keyed format batch append connections threads protocol http pipeline \
    streams leader_aware loop rate arrivals events_per_sec p99_max_us warmup_secs keys key_space key_bytes value_bytes prefix \
    read_ratio create_only consistency fill fleet query query_rate fault";

/// The runs in a file: one, or several that were appended.
///
/// # Errors
/// The file cannot be read, or has no run.
pub fn read(path: &Path) -> Result<Vec<Json>, String> {
    let name = path.display();
    let bytes = std::fs::read(path).map_err(|error| format!("failed to read {name}: {error}"))?;
    let text = as_utf8(&bytes, None).map_err(|why| format!("{name}: {why}"))?;
    let runs: Result<Vec<Json>, _> = Deserializer::from_slice(without_mark(&text)).into_iter().collect();
    let runs =
        runs.map_err(|error| format!("{name} is not JSON ({error}): save a run with --json > FILE"))?;
    if runs.is_empty() || !runs.iter().all(|run| run["command"].is_string()) {
        return Err(no_results(path));
    }
    Ok(runs)
}

pub fn no_results(path: &Path) -> String {
    format!(
        "{} has no benchmark results: expected the --json output of a benchmark, load, or check without --quick",
        path.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_a_shell_saved_it_or_refused_by_cause() {
        let (file, text) = (tempfile::NamedTempFile::new().unwrap(), "\u{feff}{\"command\":\"put\"}\r\n");
        let saved = |bytes: &[u8]| std::fs::write(&file, bytes).map(|()| read(file.path())).unwrap();
        assert!(saved(text.as_bytes()).is_ok());
        assert!(saved(&text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).is_ok());
        assert_eq!(saved(format!("{text}{}", &text[3..]).as_bytes()).unwrap().len(), 2);
        assert!(saved(b"throughput 5 records/s").unwrap_err().contains("--json"));
        assert!(
            [&b"[1]"[..], b""].iter().all(|bytes| saved(bytes).unwrap_err().contains("no benchmark results"))
        );
    }
}
