//! A disk that has free bytes and no free inodes: a tmpfs that only the node's own mount namespace has.

use std::{
    fs,
    path::Path,
    process::{Child, Command},
    time::Duration,
};

use support::{
    process::{Spec, call},
    require,
    skip::not_checked,
    wait::{wait_for, wait_until},
};

const INODES: u32 = 300;

struct KilledAtEnd(Child);

impl Drop for KilledAtEnd {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Runs the arguments that are added, with such a disk mounted on `dir`.
fn on_small_disk(dir: &Path) -> Command {
    let mut command = Command::new("unshare");
    let script = format!("mount -t tmpfs -o size=4g,nr_inodes={INODES} tmpfs \"$0\" && exec \"$@\"");
    command.args(["--map-root-user", "--mount", "sh", "-c", &script]).arg(dir);
    command
}

#[test]
fn the_metrics_and_a_refused_write_name_inodes() {
    let home = tempfile::tempdir().unwrap();
    if !require("unshare") {
        return;
    }
    if !on_small_disk(home.path()).arg("true").status().unwrap().success() {
        return not_checked("this user may not mount a tmpfs in a namespace");
    }
    let spec = Spec::new(home.path(), 1).with(&[
        ("STORAGE_SEGMENT_SIZE", "16KiB"),
        ("STORAGE_UNSEALED_BYTES_MAX", "64KiB"),
        ("WAL_FILE_BYTES", "4MiB"),
    ]);
    let (plain, mut command) = (spec.command(), on_small_disk(home.path()));
    command.arg(plain.get_program()).args(plain.get_args()).envs(spec.settings.clone());
    let node = KilledAtEnd(command.spawn().unwrap());
    let ask = |method: &str, path: &str, body: &[u8]| {
        call(spec.http, Duration::from_secs(30), method, path, &[], body)
    };
    let put = || ask("PUT", "/key", &[b'v'; 10_000]).ok();
    let metric = |name: &str| {
        let metrics = String::from_utf8(ask("GET", "/metrics/prometheus", b"").unwrap().body).unwrap();
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok()).unwrap()
    };
    wait_until("the node takes writes", || put().is_some_and(|answer| answer.status < 300));
    assert_eq!(metric("scribe_disk_size_inodes "), f64::from(INODES));
    assert!(metric("scribe_disk_free_inodes ") > 100.0);

    let fillers = Path::new(&format!("/proc/{}/root{}", node.0.id(), home.path().display())).join("fillers");
    fs::create_dir(&fillers).unwrap();
    let mut names = 0..;
    let refusal = wait_for("writes are refused", || {
        while fs::write(fillers.join(names.next()?.to_string()), "").is_ok() {}
        put().filter(|answer| answer.status == 503)
    });
    let problem = refusal.is_problem(503, "disk-full");
    assert!(problem["detail"].as_str().unwrap().contains("run out of inodes"), "{problem}");
    assert!(metric("scribe_disk_free_inodes ") < 8.0 && metric("scribe_disk_free_bytes ") > 1e9);

    fs::remove_dir_all(&fillers).unwrap();
    wait_until("writes resume", || put().is_some_and(|answer| answer.status < 300));
}
