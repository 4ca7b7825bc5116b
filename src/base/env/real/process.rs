//! What the operating system says of this process: time on processors, memory, threads, open files.

/// As of now; nothing where the system has no `/proc`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ProcessUse {
    /// Seconds on processors, the system's part included.
    pub cpu_seconds: f64,
    /// Bytes in memory.
    pub resident_bytes: u64,
    /// Bytes of addresses.
    pub virtual_bytes: u64,
    /// Threads.
    pub threads: u64,
    /// Open files and sockets.
    pub descriptors: u64,
    /// When it began, in seconds since 1970.
    pub started_seconds: f64,
}

/// Ticks a second in `/proc`; the same on every architecture that Rust's standard library knows.
const TICKS_PER_SECOND: f64 = 100.0;

impl ProcessUse {
    /// Asks the system.
    #[must_use]
    pub fn now() -> Option<Self> {
        let text = |path: &str| std::fs::read_to_string(path).ok();
        let descriptors = std::fs::read_dir("/proc/self/fd").ok()?.count() as u64;
        Self::read(&text("/proc/self/stat")?, &text("/proc/self/status")?, &text("/proc/stat")?, descriptors)
    }

    fn read(stat: &str, status: &str, system: &str, descriptors: u64) -> Option<Self> {
        // The second field is the program's name, which may hold anything, parentheses too.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_ascii_whitespace().collect();
        let seconds = |field: usize| Some(fields.get(field - 3)?.parse::<f64>().ok()? / TICKS_PER_SECOND);
        let after = |text: &str, name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name))?;
            line.split_ascii_whitespace().next()?.parse::<u64>().ok()
        };
        Some(Self {
            cpu_seconds: seconds(14)? + seconds(15)?,
            resident_bytes: after(status, "VmRSS:")? * 1024,
            virtual_bytes: after(status, "VmSize:")? * 1024,
            threads: after(status, "Threads:")?,
            // The directory itself is open while it is read.
            descriptors: descriptors.saturating_sub(1),
            started_seconds: after(system, "btime ")? as f64 + seconds(22)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_behind_any_name() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194304 99 0 0 0 250 50 0 0 20 0 12 0 4200 1000 200 1 1";
        let status = "Name:\ta) b (c\nVmSize:\t    2048 kB\nVmRSS:\t     512 kB\nThreads:\t12\n";
        let read = ProcessUse::read(stat, status, "cpu 1 2\nbtime 1700000000\n", 9);
        let expected = ProcessUse {
            cpu_seconds: 3.0,
            resident_bytes: 512 << 10,
            virtual_bytes: 2 << 20,
            threads: 12,
            descriptors: 8,
            started_seconds: 1_700_000_042.0,
        };
        assert_eq!(read, Some(expected));
        assert_eq!(ProcessUse::read("", status, "", 9), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_has_begun_and_uses_something() {
        let now = ProcessUse::now().unwrap();
        assert!(now.resident_bytes > 1 << 20 && now.descriptors >= 3 && now.threads >= 1, "{now:?}");
        assert!(now.started_seconds > 1.6e9, "{now:?}");
    }
}
