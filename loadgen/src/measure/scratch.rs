//! Where throwaway nodes and ledgers keep their data. In memory a sync costs nothing, so figures from there hold for no disk.

use std::{
    env,
    path::{Path, PathBuf},
};

use base::env::real::is_in_memory;

/// Where a system whose `/tmp` is a tmpfs keeps temporary files on a disk.
const ON_DISK: &str = "/var/tmp";

/// `TMPDIR` if it is set. Otherwise the system's directory for temporary files, or one on a disk if that is in memory.
pub fn dir() -> PathBuf {
    let is_usable = |dir: &Path| tempfile::tempfile_in(dir).is_ok();
    choose(env::temp_dir(), env::var_os("TMPDIR").is_some(), is_in_memory, is_usable)
}

fn choose(
    usual: PathBuf,
    is_asked_for: bool,
    is_in_memory: impl Fn(&Path) -> bool,
    is_usable: impl Fn(&Path) -> bool,
) -> PathBuf {
    let other = Path::new(ON_DISK);
    if !is_asked_for && is_in_memory(&usual) && !is_in_memory(other) && is_usable(other) {
        return other.to_owned();
    }
    usual
}

/// Says that the figures are not those of a disk, if they are not.
pub fn warning() -> Option<String> {
    let dir = dir();
    is_in_memory(&dir).then(|| {
        format!(
            "warning: {} is in memory, where a sync costs nothing, so these figures hold for no disk: point TMPDIR at \
             the disk that you will use",
            dir.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_measured_only_where_it_was_asked_for_or_no_disk_can_be_used() {
        let chosen = |is_asked_for, in_memory: &[&str], is_usable| {
            let is_in_memory = |dir: &Path| in_memory.iter().any(|name| dir == Path::new(name));
            choose("/tmp".into(), is_asked_for, is_in_memory, |_| is_usable)
        };
        assert_eq!(chosen(false, &["/tmp"], true), Path::new(ON_DISK));
        for stays in [
            chosen(false, &[], true),
            chosen(true, &["/tmp"], true),
            chosen(false, &["/tmp"], false),
            chosen(false, &["/tmp", ON_DISK], true),
        ] {
            assert_eq!(stays, Path::new("/tmp"));
        }
    }
}
