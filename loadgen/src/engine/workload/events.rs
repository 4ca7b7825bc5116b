//! Generated events in three shapes, whose fields vary as those of real ones do.

use std::io::{self, Write};

use base::wire::time::Iso;

use super::random::Random;

/// What generated events look like.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Shape {
    /// JSON events of a web service, about 400 bytes.
    #[default]
    App,
    /// Kubernetes audit events at the level Metadata, about 900 bytes.
    Audit,
    /// Text log lines, about 100 bytes.
    Text,
}

/// The time inside the first event, 2026-01-01. Each later event adds a millisecond.
const START_MS: u64 = 1_767_225_600_000;
const RESOURCES: [&str; 6] = ["orders", "invoices", "accounts", "payments", "documents", "sessions"];
const ACTIONS: [(&str, &str); 5] =
    [("GET", "read"), ("GET", "download"), ("POST", "create"), ("PUT", "update"), ("DELETE", "delete")];
const AGENTS: [&str; 4] = [
    "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0",
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/126.0.0.0 Safari/537.36",
    "python-requests/2.32.3",
    "curl/8.5.0",
];

const NAMESPACES: [&str; 5] = ["kube-system", "shop", "billing", "search", "ingress"];
const OBJECTS: [&str; 5] = ["pods", "configmaps", "secrets", "endpoints", "serviceaccounts"];
const VERBS: [(&str, u16); 6] =
    [("get", 200), ("get", 200), ("get", 404), ("update", 200), ("patch", 200), ("create", 201)];
const CONTROLLERS: [&str; 4] = ["replicaset", "deployment", "endpoint", "job"];

/// Appends one event, which follows from the seed and its number alone.
pub fn event(shape: Shape, seed: u64, number: u64, out: &mut Vec<u8>) {
    let (rng, time) = (&mut Random::new(seed, number), Iso(START_MS + number));
    // Writing to memory cannot fail.
    let _ = match shape {
        Shape::App => app(rng, time, out),
        Shape::Audit => audit(rng, time, out),
        Shape::Text => text(rng, time, out),
    };
}

fn app(rng: &mut Random, time: Iso, out: &mut Vec<u8>) -> io::Result<()> {
    let (resource, (method, action), agent) =
        (pick(rng, &RESOURCES), pick(rng, &ACTIONS), pick(rng, &AGENTS));
    let (level, status, outcome) = match rng.below(100) {
        0 => ("error", 500, "failed"),
        1..5 => ("warn", 403, "denied"),
        _ => ("info", 200, "allowed"),
    };
    // Cubes make a few users very active and a few requests very slow.
    let (user, duration_ms) = (rng.below(1_000).pow(3) / 100_000, 1 + rng.below(100).pow(3) / 1_000);
    let (id, object, host) = (rng.next(), rng.below(1_000_000), user % 254 + 1);
    write!(
        out,
        "{{\"time\":\"{time}\",\"id\":\"{id:016x}\",\"level\":\"{level}\",\"action\":\"{resource}.{action}\",\
         \"outcome\":\"{outcome}\",\"user\":{{\"id\":\"user-{user}\",\"ip\":\"192.0.2.{host}\",\"agent\":\"{agent}\"}},\
         \"http\":{{\"method\":\"{method}\",\"path\":\"/v1/{resource}/{object}\",\"status\":{status},\
         \"duration_ms\":{duration_ms}}},\"message\":\"{action} of \\\"{resource}/{object}\\\" {outcome}\"}}"
    )
}

fn audit(rng: &mut Random, time: Iso, out: &mut Vec<u8>) -> io::Result<()> {
    let (namespace, resource, (verb, code)) =
        (pick(rng, &NAMESPACES), pick(rng, &OBJECTS), pick(rng, &VERBS));
    let (controller, host) = (pick(rng, &CONTROLLERS), 1 + rng.below(3));
    // A cluster has some thousand objects with random names, and a few of them are asked for often.
    let name = format!("app-{:010x}", Random::new(0, rng.below(50).pow(2)).next() >> 24);
    let [a, b, c, d, e] = [32, 16, 12, 12, 48].map(|bits| rng.below(1 << bits));
    let done = Iso(time.0 + rng.below(30).pow(3) / 1_000);
    write!(
        out,
        "{{\"kind\":\"Event\",\"apiVersion\":\"audit.k8s.io/v1\",\"level\":\"Metadata\",\
         \"auditID\":\"{a:08x}-{b:04x}-4{c:03x}-a{d:03x}-{e:012x}\",\"stage\":\"ResponseComplete\",\
         \"requestURI\":\"/api/v1/namespaces/{namespace}/{resource}/{name}\",\"verb\":\"{verb}\",\
         \"user\":{{\"username\":\"system:serviceaccount:kube-system:{controller}-controller\",\
         \"groups\":[\"system:serviceaccounts\",\"system:authenticated\"]}},\"sourceIPs\":[\"192.0.2.{host}\"],\
         \"userAgent\":\"kube-controller-manager/v1.31.0 (linux/amd64)\",\
         \"objectRef\":{{\"resource\":\"{resource}\",\"namespace\":\"{namespace}\",\"name\":\"{name}\",\
         \"apiVersion\":\"v1\"}},\"responseStatus\":{{\"metadata\":{{}},\"code\":{code}}},\
         \"requestReceivedTimestamp\":\"{time}\",\"stageTimestamp\":\"{done}\",\
         \"annotations\":{{\"authorization.k8s.io/decision\":\"allow\",\"authorization.k8s.io/reason\":\
         \"RBAC: allowed by ClusterRoleBinding \\\"system:controller:{controller}-controller\\\"\"}}}}"
    )
}

fn text(rng: &mut Random, time: Iso, out: &mut Vec<u8>) -> io::Result<()> {
    let (resource, (method, _)) = (pick(rng, &RESOURCES), pick(rng, &ACTIONS));
    let (host, object, ms) = (1 + rng.below(8), rng.below(1_000_000), 1 + rng.below(100).pow(3) / 1_000);
    let (peer, port) = (1 + rng.below(254), 32_768 + rng.below(28_000));
    write!(out, "{time} web-{host} {resource}[{}]: ", 1_000 + host * 37)?;
    match rng.below(20) {
        0 => write!(out, "ERROR connection from 192.0.2.{peer}:{port} reset by peer"),
        1 | 2 => write!(out, "WARN slow query on \"{resource}\" took {} ms", 500 + ms),
        3..6 => write!(out, "INFO session {:08x} opened for user-{}", rng.below(1 << 32), object % 5_000),
        _ => write!(out, "INFO 192.0.2.{peer} {method} /v1/{resource}/{object} 200 {ms} ms"),
    }
}

fn pick<T: Copy>(rng: &mut Random, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_have_their_documented_form_and_size() {
        for (shape, bytes) in [(Shape::App, 400), (Shape::Audit, 900), (Shape::Text, 100)] {
            let mut sum = 0_usize;
            for number in 0..100 {
                let mut line = Vec::new();
                event(shape, 1, number, &mut line);
                assert_eq!(serde_json::from_slice::<serde_json::Value>(&line).is_ok(), shape != Shape::Text);
                assert!(!line.contains(&b'\n'));
                sum += line.len();
            }
            assert!((sum / 100).abs_diff(bytes) < bytes / 5, "{shape:?}: {}", sum / 100);
        }
    }
}
