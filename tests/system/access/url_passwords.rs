//! A password in a URL appears in no log, status or message.

use support::{
    process::{Spec, free_port},
    programs,
    wait::wait_for,
};

const PASSWORD: &str = "hunter2";

#[test]
fn a_node_whose_endpoint_has_a_password_never_shows_it() {
    let (home, store) = (tempfile::tempdir().unwrap(), free_port());
    let endpoint = format!("http://ann:{PASSWORD}@127.0.0.1:{store}");
    let settings = [
        ("STORAGE_S3_ENDPOINT", &*endpoint),
        ("STORAGE_S3_BUCKET", "ledger"),
        ("STORAGE_S3_ACCESS_KEY_ID", "id"),
        ("STORAGE_S3_SECRET_ACCESS_KEY", "secret"),
        ("LOGGING_LEVEL", "info,aws_sdk_s3=trace,aws_smithy_runtime=trace"),
    ];
    let node = Spec::new(home.path(), 1).with(&settings).start();
    node.wait_says("has a user or password, which is not used");
    node.wait_says(&format!("http://127.0.0.1:{store}/ledger"));
    let shown = format!("{}{}", wait_for("the node answers", || node.status()), node.said());
    assert!(!shown.contains(PASSWORD), "{shown}");
}

#[test]
fn a_command_that_refuses_a_url_does_not_repeat_its_password() {
    let home = tempfile::tempdir().unwrap();
    let url = format!("http://ann:{PASSWORD}@127.0.0.1:{}", free_port());
    for arguments in [
        format!("--server {url} status"),
        format!("verify --url {url}"),
        format!("monitor {url}"),
        format!("certs show {url}"),
        format!("witness --dir witness --name w --log {url}"),
        format!("forward {{stream=\"a\"}} --state state --to {url}"),
        format!("verify --archive {url}"),
        format!("restore --data-dir data --from s3://ann:{PASSWORD}@ledger/a"),
    ] {
        let mut command = programs::scribe();
        let output = command.current_dir(home.path()).args(arguments.split(' ')).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!output.status.success() && !said.contains(PASSWORD), "{arguments}: {said}");
    }
}
