//! The everyday questions of `docs/search.md`, run by a shell as they are written.

use std::process::Command;

use support::programs::{self, exits_with};

use super::command_line::{Running, Site, append, take};

const EVENTS: &str = r#"{"id":"e0","time":"2020-03-01T09:00:00Z","user":"ann","action":"login","status":200,"source":{"ip":"10.1.2.3"}}
{"id":"e1","time":"2020-03-02T09:00:00Z","user":"ann","action":"read","status":403,"files":["\/etc\/shadow"]}
{"id":"e2","time":"2020-04-01T09:00:00Z","user":"bob","action":"login","status":401,"request":"7f3a9c1e"}
{"id":"e3","time":"2020-04-02T09:00:00Z","user":"bob","action":"login","status":401,"source":{"ip":"10.9.0.1"}}
"#;

/// For each question, the events that it finds, and else words of its table.
const ANSWERS: [&str; 15] = [
    "app audit",
    "e2 e4",
    "e1",
    "e0 e1",
    "e3 e2 e1",
    "e4",
    "e0",
    "e1",
    "e0 e1",
    "2",
    "3 login 1 read",
    "2 bob 1 ann",
    "START VALUE 3",
    "2 records exported to ann.parquet",
    "e5",
];

fn shell(site: &Site, line: &str) -> Command {
    let programs = programs::path("scribe").parent().unwrap().to_owned();
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {line}")]).current_dir(site.home.path());
    shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
    shell.env("SCRIBE_SERVER", site.node.url()).env_remove("SCRIBE_API_KEY");
    shell
}

#[test]
fn the_everyday_questions_get_their_answers() {
    let page = include_str!("../../../docs/search.md");
    let block = page.split_once("```sh questions\n").unwrap().1.split_once("```").unwrap().0;
    let commands: Vec<_> = block.lines().filter(|line| line.starts_with("scribe ")).collect();
    assert_eq!(commands.len(), ANSWERS.len());
    let site = Site::start();
    append(&site.node, "audit", EVENTS);
    append(&site.node, "app", r#"{"id":"e4","message":"Timeout of 7f3a9c1e"}"#);
    for (command, answer) in commands.into_iter().zip(ANSWERS) {
        let printed = if command.contains("--follow") {
            let running = Running::start(&mut shell(&site, command));
            take(&running.errors, 1);
            append(&site.node, "audit", "{\"id\":\"e6\",\"status\":200}\n{\"id\":\"e5\",\"status\":403}");
            take(&running.out, 1)
        } else {
            exits_with(&shell(&site, command).output().unwrap(), 0)
        };
        let ids: Vec<_> = printed.split(r#""id":""#).skip(1).map(|rest| &rest[..2]).collect();
        let mut words = printed.split_whitespace();
        let is_answered = match ids.is_empty() {
            true => answer.split(' ').all(|expected| words.any(|word| word == expected)),
            false => ids.join(" ") == answer,
        };
        assert!(is_answered, "{command}\nexpected {answer}, and got\n{printed}");
    }
}
