use clap::Parser;

use super::*;
use crate::args::Cli;

fn task_of(arguments: &str) -> Result<Task, String> {
    let arguments = std::iter::once("scribe-loadgen").chain(arguments.split(' '));
    super::task_of(&Cli::try_parse_from(arguments).map_err(|error| error.to_string())?.command)
}

#[test]
fn plans_have_their_defaults() {
    let bulk = task_of("bulk --count 10 --keys uniform").unwrap().plan;
    assert_eq!((bulk.connections, bulk.limit, bulk.records.keys.space()), (4, Limit::Count(10), 10));
    let get = task_of("get --consistency lease").unwrap().plan;
    assert_eq!((get.connections, get.records.keys.space()), (64, KEY_SPACE_DEFAULT));
    assert_eq!(get.records.keys.order(), Order::Uniform);
    let lease = "?consistency=lease";
    assert_eq!((get.read_query.as_str(), get.limit), (lease, Limit::Time(DURATION_DEFAULT)));
    let connections = |words| task_of(words).unwrap().plan.connections;
    assert_eq!(
        ["bulk --rate 42", "bulk --rate 1", "bulk --rate 42 --connections 2"].map(connections),
        [42, 4, 2]
    );
    let sweep = task_of("put --sweep").unwrap();
    assert_eq!(sweep.plan.limit, Limit::Time(STEP_DEFAULT));
    let file = task_of("bulk --file f").unwrap().plan;
    assert_eq!(file.limit, Limit::File);
    assert!(matches!(file.workload, Workload::File { again: false, .. }));
    let file = task_of("bulk --file f --count 7").unwrap().plan;
    assert!(matches!(file.workload, Workload::File { again: true, records_max: Some(7), .. }));
    let two = task_of("put --url http://127.0.0.1:1,http://127.0.0.1:2 --url http://127.0.0.1:3").unwrap();
    assert_eq!(two.plan.targets.len(), 3);
}

#[test]
fn a_drill_outlasts_its_fault_and_has_no_server_before_its_own() {
    let plan = task_of("put --spawn 3 --fault pause-leader@10s").unwrap().plan;
    assert_eq!((plan.limit, plan.targets.len()), (Limit::Time(Duration::from_secs(20)), 0));
}

#[test]
fn generated_keys_have_a_prefix_unless_it_is_empty() {
    let prefix = |words| task_of(words).unwrap().about.get("prefix").cloned();
    for words in ["put", "bulk", "get", "mixed", "cas", "events --keyed --count 1"] {
        assert_eq!(prefix(words), Some("loadgen-".into()), "{words}");
    }
    assert_eq!(["put --prefix=", "events --count 1", "bulk --file f"].map(prefix), [None, None, None]);
    let mut body = Vec::new();
    task_of("events --keyed --count 1").unwrap().plan.corpus.unwrap().body(0, 1, &mut body);
    assert!(body.starts_with(br#"{"key":"loadgen-0/00000000""#));
}

#[test]
fn a_fleet_has_a_quiet_sender_for_four_busy_ones() {
    let shape = |plan: &Plan| (plan.connections, plan.workload.batch(), plan.limit);
    let fleet = task_of("events --fleet --count 800").unwrap();
    assert_eq!(
        (shape(&fleet.plan), fleet.about["shape"].as_str()),
        ((64, 100, Limit::Count(800)), Some("audit"))
    );
    assert_eq!(shape(&fleet.quiet_senders.unwrap().plan), (16, 1, Limit::Count(2)));
    let quiet =
        task_of("events --fleet --count 9 --connections 8 --batch 3 --rate 40").unwrap().quiet_senders;
    let quiet = quiet.unwrap().plan;
    assert_eq!((shape(&quiet), quiet.pace.unwrap().rate), ((2, 1, Limit::Count(1)), 10.0));
}

#[test]
fn what_does_not_go_together_is_said() {
    for (bad, part) in [
        ("put --value-bytes 99999999999", "64 MiB"),
        ("put --url ftp://h", "ftp"),
        ("bulk --batch 4000000", "--batch"),
        ("put --key-bytes 0", "--key-bytes"),
        ("put --pipeline 2 --http 2", "--streams"),
        ("put --prefix a?b", "letters"),
        ("put --prefix ab --key-bytes 1023", "1024"),
        ("events --prefix a", "--stream"),
        ("put --spawn 3 --url http://127.0.0.1:1", "--url"),
        ("put --fault kill-leader@1s --url http://127.0.0.1:1", "--url"),
        ("put --profile low-disk", "--spawn"),
        ("put --spawn 1 --rtt 5ms", "--spawn 3"),
        ("put --spawn 2 --fault kill-leader@1s", "--spawn 3"),
        ("put --spawn 3 --fault kill-leader", "kill-leader@TIME"),
        ("put --spawn 3 --fault kill-leader@5s --duration 5", "--duration"),
        ("put --spawn 3 --fault kill-leader@5s --sweep", "--sweep"),
        ("bulk --spawn 3 --fault kill-leader@5s --lasting", "--fault"),
        ("put --streams 2", "--http 2"),
        ("put --arrivals poisson", "--rate"),
        ("put --sweep --verify", "--sweep"),
        ("put --sweep --report x.html", "--report"),
        ("put --sweep --from 10 --to 5", "--to"),
        ("put --sweep --rate 5", "--rate"),
        ("put --from 5", "--sweep"),
        ("put --failed-max 101", "percentage"),
        ("events --query {} --sweep", "check --url"),
        ("put --count 5 --duration 5", "--duration"),
        ("put --rate 0", "requests a second"),
        ("put --http 3", "3"),
        ("bulk --file f --sweep", "--file"),
        ("bulk --file f --format ndjson", "--format"),
        ("bulk --file f --count 5 --warmup 1", "--warmup"),
        ("events --keyed --verify", "--verify"),
        ("events --values", "--file"),
        ("events --form loki --keyed", "--keyed"),
        ("events --form event-list --shape text --count 1", "only JSON"),
        ("bulk --storage --warmup 1", "--warmup"),
        ("get --leader-aware", "any node"),
        ("get --journal j", "--journal"),
        ("mixed --read-ratio 1.5", "0 to 1"),
    ] {
        let why = task_of(bad).err().unwrap_or_else(|| panic!("{bad} was taken"));
        assert!(why.contains(part), "{bad}: {why}");
    }
}

#[test]
fn filling_writes_every_key_once_whatever_the_order() {
    let task = task_of("get --keys zipfian --key-space 100 --fill").unwrap();
    let plan = filling(&task.plan);
    assert_eq!((plan.limit, plan.records.keys.of_write(99)), (Limit::Count(100), 99));
}
