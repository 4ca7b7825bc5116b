//! A bucket in a store that knows no `If-Match`: a restored cluster takes it over all the same, and the one before stops.

use crate::s3_server::{Conditions, Server};

use super::{
    real::{wait_archived, wait_state},
    s3::{place, runtime, scribe, spec, told, write},
};

#[test]
fn a_bucket_without_if_match_changes_hands() {
    let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
    let server = runtime.block_on(Server::with(Conditions::IfMatchUnknown));
    let old = spec(home.path(), &server).start_ready();
    write(&old, 0..300);
    wait_archived(&old, 300);
    old.wait_says("does not honour If-Match");

    let second = home.path().join("second");
    told(&scribe(&server, &["restore", "--from", &place(), "--data-dir", second.to_str().unwrap()]));
    let mut spec = spec(home.path(), &server);
    spec.dir = second;
    let new = spec.start_ready();
    write(&new, 300..400);
    wait_archived(&new, 401);
    write(&old, 300..400);
    assert!(wait_state(&old, "refused").contains("now belongs to epoch 2 of the ledger"));
    assert_eq!(old.status().unwrap()["records"]["archived"], 300);
    old.stop();
    write(&new, 400..500);
    wait_archived(&new, 501);
    new.stop();
    let report = told(&scribe(&server, &["verify", "--archive", &place()]));
    assert_eq!(report["records"], 501, "{report}");
}
