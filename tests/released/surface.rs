//! The routes, parameters, fields, flags and metrics of the last release, and the settings of every release.
//! Today's programs may have more of them, and none less.

use std::{collections::BTreeSet, process::Command};

use serde_json::Value;
use support::{
    process::{Node, Spec},
    unpacked::file_of,
};

use crate::released::{V0_1_1, V0_1_2, V0_1_3, V0_1_4, V0_1_5, V0_1_6, V0_2_0};

const RELEASES: [&str; 10] =
    ["0e96a9c", "a0b798a", "7e6f873", V0_1_1, V0_1_2, V0_1_3, V0_1_4, V0_1_5, V0_1_6, V0_2_0];

/// The last release, and the next one while it is being made.
pub fn whole_surfaces() -> Vec<&'static str> {
    let found = Vec::from_iter(RELEASES.into_iter().filter(|it| file_of(it, "surface/flags.txt").exists()));
    assert_eq!(found.last(), RELEASES.last());
    found
}

fn text(release: &str, name: &str) -> String {
    std::fs::read_to_string(file_of(release, "surface").join(name)).unwrap()
}

fn document(release: &str, name: &str) -> Value {
    serde_json::from_str(&text(release, name)).unwrap()
}

fn node(home: &tempfile::TempDir) -> Node {
    Spec::new(home.path(), 1).start_ready()
}

/// The names of all fields in a document, as paths. Of a list the first element counts.
fn fields(document: &Value, path: &str, found: &mut BTreeSet<String>) {
    match document {
        Value::Object(members) => {
            for (name, value) in members {
                let path = format!("{path}/{name}");
                fields(value, &path, found);
                found.insert(path);
            }
        }
        Value::Array(elements) => {
            if let Some(first) = elements.first() {
                fields(first, &format!("{path}/0"), found);
            }
        }
        _ => {}
    }
}

#[track_caller]
fn has_all_fields(now: &Value, then: &Value, what: &str) {
    let mut names = [BTreeSet::new(), BTreeSet::new()];
    fields(now, "", &mut names[0]);
    fields(then, "", &mut names[1]);
    let missing: Vec<&String> = names[1].difference(&names[0]).collect();
    assert!(missing.is_empty(), "{what} lacks {missing:?}");
}

#[test]
fn documents_have_the_fields_of_then() {
    whole_surfaces().into_iter().for_each(has_fields_of);
}

fn has_fields_of(release: &str) {
    let home = tempfile::tempdir().unwrap();
    // The status lists the settings that are set, and `common.sh` has this one.
    let node = Spec::new(home.path(), 1).with(&[("WAL_KEEP_BYTES", "0")]).start_ready();
    node.put("a", "1");
    for (path, then) in [
        ("/api/v1/status", "status.json"),
        ("/metrics", "metrics.json"),
        ("/cluster/status", "cluster-status.json"),
    ] {
        has_all_fields(&node.get(path).is(200).json(), &document(release, then), path);
    }
    let metrics = String::from_utf8(node.get("/metrics/prometheus").is(200).body).unwrap();
    let now: BTreeSet<&str> = metrics.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    for name in text(release, "metrics-prometheus.txt").lines() {
        assert!(now.contains(name), "the metric {name} is gone");
    }
}

/// Routes with their methods, parameters and answers, as the release described itself.
#[test]
fn routes_are_described_as_they_were() {
    whole_surfaces().into_iter().for_each(has_routes_of);
}

fn has_routes_of(release: &str) {
    let home = tempfile::tempdir().unwrap();
    let now = node(&home).get("/openapi.json").is(200).json();
    let names = |operation: &Value| -> BTreeSet<String> {
        let all = operation["parameters"].as_array().cloned().unwrap_or_default();
        all.iter()
            .map(|parameter| parameter["$ref"].as_str().or(parameter["name"].as_str()).unwrap().to_owned())
            .collect()
    };
    let described = document(release, "openapi.json");
    for (path, methods) in described["paths"].as_object().unwrap() {
        for (method, then) in methods.as_object().unwrap() {
            let operation = &now["paths"][path][method];
            assert!(!operation.is_null(), "{method} {path} is gone");
            let missing: Vec<String> = names(then).difference(&names(operation)).cloned().collect();
            assert!(missing.is_empty(), "{method} {path} lacks the parameters {missing:?}");
            for status in then["responses"].as_object().into_iter().flat_map(|answers| answers.keys()) {
                assert!(
                    !operation["responses"][status].is_null(),
                    "{method} {path} answers no {status} any more"
                );
            }
        }
    }
}

/// Every setting with the value that it had by default, as `--generate-config` wrote it.
#[test]
fn a_configuration_file_of_then_is_taken() {
    RELEASES.into_iter().for_each(takes_settings_of);
}

fn takes_settings_of(release: &str) {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("then.toml");
    let all: Vec<String> = text(release, "settings.toml")
        .lines()
        .map(|line| match line.strip_prefix("# ") {
            Some(setting) if setting.split_once(" = ").is_some_and(|(name, _)| !name.contains(' ')) => {
                setting.to_owned()
            }
            _ => line.to_owned(),
        })
        .collect();
    assert!(all.iter().filter(|line| !line.starts_with('#') && line.contains(" = ")).count() > 60);
    std::fs::write(&path, all.join("\n")).unwrap();
    let output = Command::new(support::programs::path("scribe-node"))
        .args(["--validate-config", "--config"])
        .arg(&path)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn flags_are_there() {
    whole_surfaces().into_iter().for_each(has_flags_of);
}

fn has_flags_of(release: &str) {
    let programs = [
        ("scribe", support::programs::path("scribe")),
        ("scribe-node", support::programs::path("scribe-node")),
    ];
    let flags = text(release, "flags.txt");
    assert!(flags.contains("scribe get --help"), "make-surface has missed the subcommands");
    for (name, program) in programs {
        let ours = flags.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let mut verbs: Vec<(&str, Vec<&str>)> = Vec::new();
        for line in ours {
            let (verb, flag) = line.rsplit_once(' ').unwrap_or(("", line));
            match verbs.iter_mut().find(|(known, _)| *known == verb) {
                Some((_, flags)) => flags.push(flag),
                None => verbs.push((verb, vec![flag])),
            }
        }
        assert!(!verbs.is_empty(), "{name} had flags");
        for (verb, flags) in verbs {
            let mut command = Command::new(&program);
            command.args(verb.split_whitespace()).arg("--help");
            let help = String::from_utf8(command.output().unwrap().stdout).unwrap();
            let now: BTreeSet<&str> = help.split([' ', ',', '\n', '=', '[']).collect();
            for flag in flags {
                assert!(now.contains(flag), "{name} {verb} has no {flag} any more");
            }
        }
    }
}
