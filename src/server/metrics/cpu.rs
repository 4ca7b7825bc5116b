//! Whether the node has CPU time left. `scribe-loadgen check --url` names a limit by these metrics.

use tokio::runtime::Handle;

/// Ticks a second in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

const PREFIX: &str = "scribe_cpu_";

/// Name, help and value of each metric that this system has.
pub(super) fn metrics() -> impl Iterator<Item = (&'static str, &'static str, f64)> {
    let cores = Some(base::threads::host_processors() as f64);
    let idle = std::fs::read_to_string("/proc/stat").ok().and_then(|stat| idle_seconds(&stat));
    let busy = Handle::try_current().ok().and_then(|runtime| {
        let metrics = runtime.metrics();
        (0..metrics.num_workers()).map(|worker| metrics.worker_total_busy_duration(worker)).max()
    });
    [
        ("scribe_cpu_cores", "Cores that the process may use.", cores),
        (
            "scribe_cpu_machine_idle_seconds_total",
            "CPU idle time of the machine, averaged over its cores, in seconds.",
            idle,
        ),
        (
            "scribe_cpu_worker_busy_seconds_total",
            "Busy time of the busiest worker thread (node.worker_threads), in seconds.",
            busy.map(|busy| busy.as_secs_f64()),
        ),
    ]
    .into_iter()
    .filter_map(|(name, help, value)| Some((name, help, value?)))
}

/// The same by their names in the JSON group `cpu`.
pub(super) fn values() -> impl Iterator<Item = (&'static str, f64)> {
    metrics().map(|(name, _, value)| (name.trim_start_matches(PREFIX), value))
}

fn idle_seconds(stat: &str) -> Option<f64> {
    let mut lines = stat.lines().filter(|line| line.starts_with("cpu"));
    // Waiting for a disk is idle time, too.
    let idle = lines.next()?.split_ascii_whitespace().skip(4).take(2).map(|ticks| ticks.parse::<f64>().ok());
    Some(idle.sum::<Option<f64>>()? / TICKS_PER_SECOND / lines.count().max(1) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_is_of_the_average_core() {
        let stat = "cpu  1 2 3 700 100 6\ncpu0 1 1 1 400 0 3\ncpu1 0 1 2 300 100 3\nintr 5\n";
        assert_eq!((idle_seconds(stat), idle_seconds("")), (Some(4.0), None));
    }
}
