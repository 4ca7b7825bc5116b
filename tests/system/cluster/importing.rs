//! `scribe import` of event files, tables and pipes, and the JSON bodies of `/api/v1/batch`.

use std::{
    fs,
    io::Write,
    process::{Child, Command, Stdio},
};

use support::{
    process::{Node, Spec},
    programs,
    wait::wait_until,
};
use tempfile::TempDir;

struct Importer {
    node: Node,
    home: TempDir,
}

impl Importer {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self { node: Spec::new(home.path(), 1).start_ready(), home }
    }

    fn write(&self, name: &str, text: &str) {
        let bytes =
            if name.ends_with(".zst") { zstd::encode_all(text.as_bytes(), 1).unwrap() } else { text.into() };
        fs::write(self.home.path().join(name), bytes).unwrap();
    }

    fn start(&self, arguments: &str) -> Child {
        let mut command = programs::scribe();
        command.args(["--server", &self.node.url(), "import"]).args(arguments.split_whitespace());
        command.current_dir(self.home.path()).env("XDG_CONFIG_HOME", self.home.path());
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
    }

    fn values(&self) -> Vec<String> {
        let page = self.node.get("/api/v1/records?from=0").json();
        page["records"]
            .as_array()
            .unwrap()
            .iter()
            .map(|record| record["value"].as_str().unwrap().to_owned())
            .collect()
    }
}

/// Standard error of an import that exits with this code.
#[track_caller]
fn exits(import: Child, code: i32) -> String {
    let output = import.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{said}");
    said
}

#[test]
fn tables_and_objects_are_stored_as_typed() {
    let importer = Importer::new();
    for (arguments, text, value, warning) in [
        ("in.csv", "key,value,amount\n7,paid,1234", "paid", "left out: \"amount\""),
        ("in.csv --whole-row", "key,n\n7,007", r#"{"key":"7","n":"007"}"#, ""),
        ("in.csv", "op,key,value\nput,o,1\ndelete,o,\n,7,x", "x", ""),
        ("in.csv", "op,key,value\nadd,7,y", "y", "neither put nor delete"),
        ("in.csv --value-column value", "key,Value,value\n7,first,second", "second", "\"Value\""),
        ("in.csv", "key,value\nx,1\nkey,value\n7,2", "2", "line 3: the row repeats the header"),
        ("in.csv", "key,value\n7,5\" disk\n8,3\" disk", "5\" disk", ""),
        ("in.csv", "key,value,value_b64\n7,,aGk=", "hi", ""),
        ("in.tsv", "key\tvalue\n7\t{\"a\":\"\\\"\",\"b\":1}\n8\t", r#"{"a":"\"","b":1}"#, ""),
        ("in.tsv.zst", "key\tvalue\n7\t\"GET /\" 200", "\"GET /\" 200", ""),
        ("in.ndjson.zst", r#"{"key":"7","value":[1, 2]}"#, "[1, 2]", ""),
        ("in --key-column id", r#"{"id":7, "n":1.0}"#, r#"{"id":7, "n":1.0}"#, ""),
        ("in --key-column id --value-column n", r#"{"id":"7","n":"json"}"#, "json", ""),
        ("in --key-column id --value-column n", "id;n\n7;csv", "csv", ""),
    ] {
        importer.write(arguments.split(' ').next().unwrap(), text);
        let said = exits(importer.start(arguments), 0);
        assert!(said.contains(warning) && said.is_empty() == warning.is_empty(), "{text}: {said}");
        assert_eq!(importer.node.get("/7").body, value.as_bytes(), "{text}");
    }
    importer.node.get("/o").is(404);
    importer.node.get("/key").is(404);
}

#[test]
fn event_files_are_all_checked_and_then_appended_in_order() {
    let importer = Importer::new();
    importer.write("a.json.zst", r#"{"Records":[{"n": 1},{"n": 2}]}"#);
    importer.write("b.log", "[INFO] up\n");
    importer.write("c.csv", "Report\nn;n\n03;a,b\n");
    let arguments = "--stream audit a.json.zst b.log c.csv";
    assert!(exits(importer.start(arguments), 2).contains("c.csv: line 2"));
    importer.write("c.csv", "n;n\n03;a,b\n");
    exits(importer.start(arguments), 0);
    assert_eq!(importer.values(), [r#"{"n": 1}"#, r#"{"n": 2}"#, "[INFO] up", r#"{"n":"03","n_2":"a,b"}"#]);
    assert_eq!(importer.node.get("/audit/0000000000000002").body, b"[INFO] up");
}

#[test]
fn a_slow_pipe_is_stored_as_it_arrives_and_resumes_after_a_signal() {
    const LINE: &str = "{\"key\":\"a\",\"value\":\"1\"}\n";
    for arguments in ["- --state state", "- --state state --stream audit"] {
        let importer = Importer::new();
        let mut import = importer.start(arguments);
        let mut pipe = import.stdin.take().unwrap();
        pipe.write_all(LINE.as_bytes()).unwrap();
        wait_until("the first line is stored", || importer.values().len() == 1);
        pipe.write_all(format!("{LINE}{{\"key").as_bytes()).unwrap();
        assert!(Command::new("kill").arg(import.id().to_string()).status().unwrap().success());
        assert!(exits(import, 3).contains("2 records imported so far"));

        // The last acknowledgement is lost, and the server has forgotten the idempotency key.
        let journal = fs::read_to_string(importer.home.path().join("state")).unwrap();
        importer
            .write("state", &journal.trim_end().rsplit_once('\n').unwrap().0.replace("import-", "other-"));
        for (text, code, stored) in [(LINE.replace('1', "2").repeat(5), 2, 2), (LINE.repeat(5), 0, 5)] {
            let mut import = importer.start(arguments);
            import.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
            exits(import, code);
            assert_eq!(importer.values().len(), stored, "{arguments}");
        }
    }
}

#[test]
fn a_batch_takes_json_values_and_a_post_to_a_key_names_the_bulk_routes() {
    let importer = Importer::new();
    let post = |path, kind| {
        importer.node.call("POST", path, &[("Content-Type", kind)], br#"{"key":"a","value": {"n": 1.0} }"#)
    };
    post("/api/v1/batch", "application/json").is(200);
    post("/api/v1/batch", "application/jsonl").is(200);
    assert_eq!(importer.values(), [r#"{"n": 1.0}"#; 2]);
    let problem = post("/anything", "application/json").is(405).json().to_string();
    assert!(problem.contains("/api/v1/batch") && problem.contains("/api/v1/events/"), "{problem}");
}
