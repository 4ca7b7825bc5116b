//! The routes of key proofs in the real program. Who may call them is in `tests/golden/access.txt`.

use scribe_ledger::{
    proof::{
        Hash,
        key_map::{KeyProof, KeyQuery},
        leaf::Leaf,
    },
    types::Op,
};
use serde_json::json;
use support::{Server, Setup, client::Client, node};

fn put_many(client: &mut Client, count: u64) {
    let lines: String =
        (0..count).map(|n| format!("{{\"key\":\"key-{}\",\"value\":\"v\"}}\n", n % 100)).collect();
    let answer = client.post("/api/v1/batch", "application/x-ndjson", lines);
    assert!(answer.status < 300, "{}", answer.status);
}

fn path_of(key: &str) -> String {
    format!("/api/v1/proofs/key/{}", Hash::of(key.as_bytes()))
}

/// Where the verified proof begins, and the positions and operations that it shows.
fn proven(client: &mut Client, key: &str, to: Option<u64>, limit: usize) -> (u64, Vec<(u64, Op)>) {
    let hash = Hash::of(key.as_bytes());
    let (query, until) = match to {
        None => (KeyQuery::newest(hash, 0), String::new()),
        Some(to) => (KeyQuery::before(hash, to), format!("&to={to}")),
    };
    let answer = client.get_proven(&format!("{}?limit={limit}{until}", path_of(key))).is(200);
    let proof: KeyProof = serde_json::from_slice(&answer.body).unwrap();
    let leaves = proof.check(&query).unwrap().records(|seq| {
        let inclusion = client.get_proven(&format!("/api/v1/proofs/inclusion/{seq}")).is(200).json();
        let hex = inclusion["leaf"].as_str()?;
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        Leaf::decode(&bytes.collect::<Vec<_>>()).ok()
    });
    (proof.from, leaves.unwrap().iter().map(|leaf| (leaf.seq.0, leaf.op)).collect())
}

#[test]
fn key_proofs_are_off_until_they_are_turned_on_and_heads_outlive_the_setting() {
    let dir = tempfile::tempdir().unwrap();
    let setup = |is_on: bool| Setup {
        segment_size: Some("16KiB"),
        environment: vec![("SCRIBE_LEDGER_KEY_PROOFS", is_on.to_string())],
        ..Setup::default()
    };
    let records = |client: &mut Client| client.get("/api/v1/status").is(200).json()["records"].clone();
    let heads = |client: &mut Client, query: &str| {
        client.get(&format!("/api/v1/proofs/heads{query}")).is(200).json()["heads"].clone()
    };

    let server = node::start_in(dir.path(), &setup(false));
    let mut client = server.client();
    put_many(&mut client, 520);
    let problem = client.get(&path_of("key-7")).is_problem(409, "conflict");
    assert!(problem["detail"].as_str().unwrap().contains("ledger.key_proofs"), "{problem}");
    assert_eq!(heads(&mut client, ""), json!([]));
    assert_eq!(
        (&records(&mut client)["applied"], &records(&mut client)["mapped"]),
        (&json!(520), &json!(null))
    );
    drop(client);
    server.stop();

    let server = node::start_in(dir.path(), &setup(true));
    let mut client = server.client();
    assert_eq!(proven(&mut client, "absent", None, 1), (0, vec![]));
    assert_eq!(proven(&mut client, "key-7", None, 1), (507, vec![(507, Op::Put)]));
    assert_eq!(proven(&mut client, "key-7", Some(507), 3).0, 207);
    assert_eq!(proven(&mut client, "key-7", Some(207), 3), (0, vec![(107, Op::Put), (7, Op::Put)]));
    assert!(client.delete("/key-7").status < 300);
    assert_eq!(proven(&mut client, "key-7", None, 1), (521, vec![(521, Op::Delete)]));
    put_many(&mut client, 250);
    assert_eq!(proven(&mut client, "key-7", None, 1), (729, vec![(729, Op::Put)]));

    let all = json!([{"seq": 520, "size": 512}, {"seq": 772, "size": 768}]);
    assert_eq!(heads(&mut client, ""), all);
    assert_eq!(heads(&mut client, "?limit=1"), json!([all[0]]));
    assert_eq!(heads(&mut client, "?from=521"), json!([all[1]]));
    for wrong in ["?to=774", "?from=9&to=8", "?limit=0", "?limit=1001", "?size=1", "0"] {
        client.get(&format!("{}{wrong}", path_of("key-7"))).is_problem(400, "malformed");
    }
    client.get("/api/v1/proofs/heads?limit=0").is_problem(400, "malformed");
    assert_eq!(client.get("/metrics").json()["total_keys"], 100, "the head is no key");
    let records = records(&mut client);
    assert_eq!((&records["applied"], &records["mapped"]), (&json!(773), &json!(768)), "reads write no head");
    drop(client);
    server.stop();

    let server = node::start_in(dir.path(), &setup(false));
    assert_eq!(heads(&mut server.client(), ""), all);
}
