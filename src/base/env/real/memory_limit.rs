//! The memory that this process may take: the limit of its control group, version 1 or 2, or else the machine's.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Version 1 says "no limit" with a number near `i64::MAX`.
const UNLIMITED: u64 = 1 << 62;

/// The lowest of the machine's memory and the limits of this process's control group and of the groups above it; `None` where
/// the system does not say.
#[must_use]
pub fn memory_limit() -> Option<u64> {
    limit_in(|path| fs::read_to_string(path).ok())
}

fn limit_in(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| total_of(&text));
    machine.into_iter().chain(group_limit(read)).min()
}

/// `MemTotal`, in whole MiB.
fn total_of(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.strip_suffix("kB")?.trim().parse().ok()?;
    (kib >> 10).checked_mul(1 << 20).filter(|bytes| *bytes > 0)
}

fn group_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let (groups, mounts) = (read(Path::new("/proc/self/cgroup"))?, read(Path::new("/proc/self/mountinfo"))?);
    let files = mounts.lines().filter_map(|mount| limit_files(mount, &groups)).flatten();
    files.filter_map(|file| limit_of(&read(&file)?)).filter(|&bytes| bytes < UNLIMITED).min()
}

/// The limit in a file that is one number, or in `memory.stat`. Only that tells of groups above a container's mount.
fn limit_of(text: &str) -> Option<u64> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

/// The files that limit this process below one line of `mountinfo`, if that line is a hierarchy with memory limits.
fn limit_files(mount: &str, groups: &str) -> Option<Vec<PathBuf>> {
    let (place, kind) = mount.split_once(" - ")?;
    let (mut place, mut kind) = (place.split(' ').skip(3), kind.split(' '));
    let (root, point) = (place.next()?, Path::new(place.next()?));
    let lists = |list: &str, name: &str| list.split(',').any(|item| item == name);
    // Above `memory.high` the kernel throttles a process that has nothing to give back until it all but stands.
    let (controller, names): (&str, &[&str]) = match (kind.next()?, kind.nth(1)?) {
        ("cgroup2", _) => ("", &["memory.max", "memory.high"]),
        ("cgroup", options) if lists(options, "memory") => {
            ("memory", &["memory.limit_in_bytes", "memory.stat"])
        }
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        lists(controllers, controller).then_some(group)
    })?;
    // A container without a namespace of its own has only its part of the hierarchy mounted. systemd's names have
    // backslashes, which `mountinfo` escapes.
    let below = Path::new(group).strip_prefix(root.replace("\\134", "\\")).ok()?;
    Some(below.ancestors().flat_map(|dir| names.iter().map(move |name| point.join(dir).join(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let own = [("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
        limit_in(|path| {
            let file = own.iter().chain(files).find(|(name, _)| Path::new(name) == path);
            file.map(|(_, text)| format!("{text}\n"))
        })
    }

    #[test]
    fn the_lowest_limit_above_the_process_counts_in_version_2() {
        let mounts = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw";
        let files =
            [("/cg/pod/node/memory.max", "max"), ("/cg/pod/memory.max", "512"), ("/cg/x/memory.max", "9")];
        assert_eq!(limit("0::/pod/node", mounts, &files), Some(512));
        assert_eq!(limit("0::/pod/node", mounts, &files[..1]), None);
        assert_eq!(
            limit("0::/", mounts, &[("/cg/memory.max", "512"), ("/cg/memory.high", "400")]),
            Some(400)
        );
        assert_eq!(limit("nonsense", "- - -", &files), None);
    }

    #[test]
    fn a_machine_with_less_memory_than_the_group_is_the_limit() {
        let mounts = "30 22 0:26 / /cg rw - cgroup2 cgroup2 rw";
        let machine = ("/proc/meminfo", "MemTotal:         470260 kB\nMemFree:          100000 kB");
        for (group, mib) in [("max", 459), ("1073741824", 459), ("419430400", 400)] {
            assert_eq!(limit("0::/", mounts, &[machine, ("/cg/memory.max", group)]), Some(mib << 20));
        }
        assert_eq!(limit("", "", &[machine]), Some(459 << 20));
    }

    /// As on ECS, where the limit is the task's and the container sees only its own group.
    #[test]
    fn a_limit_above_the_mount_is_found_in_version_1() {
        let mounts = "40 36 0:36 /ecs/task/node /cg rw - cgroup cgroup rw,memory";
        let stat = "cache 7\nhierarchical_memory_limit 512\nhierarchical_memsw_limit 1024\ntotal_rss 9";
        let files = [("/cg/memory.limit_in_bytes", "9223372036854771712"), ("/cg/memory.stat", stat)];
        assert_eq!(limit("4:memory:/ecs/task/node", mounts, &files), Some(512));
        let unlimited = [("/cg/memory.stat", "hierarchical_memory_limit 9223372036854771712")];
        assert_eq!(limit("4:memory:/ecs/task/node", mounts, &unlimited), None);
    }

    #[test]
    fn version_1_is_found_beside_version_2_and_below_a_containers_mount() {
        let groups = "5:cpu:/other\n4:memory:/docker/a\\x2db/node\n0::/";
        let mounts = "40 36 0:36 /docker/a\\134x2db /cg/memory rw - cgroup cgroup rw,memory\n\
                      46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw";
        let files = [
            ("/cg/memory/node/memory.limit_in_bytes", "9223372036854771712"),
            ("/cg/memory/memory.limit_in_bytes", "512"),
        ];
        assert_eq!(limit(groups, mounts, &files), Some(512));
        assert_eq!(limit(groups, mounts, &files[..1]), None);
    }
}
