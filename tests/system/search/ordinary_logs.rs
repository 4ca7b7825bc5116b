//! Right questions to imported logs get the right numbers, and an empty answer gives only a true cause.

use std::fs;

use scribe_ledger::wire::time::Iso;
use serde_json::{Value as Json, json};
use support::sim::for_each_seed;

use super::command_line::{Site, append};

const DAY_MS: u64 = 86_400_000;
/// 1 January 2026.
const NEW_YEAR_MS: u64 = 1_767_225_600_000;

fn import(site: &Site, name: &str, text: &str, options: &[&str], code: i32) -> String {
    fs::write(site.home.path().join(name), text).unwrap();
    let state = format!("{name}.state");
    let stream = name.split('.').next().unwrap();
    site.scribe(&[&["import", name, "--stream", stream, "--state", &state], options].concat(), code).1
}

/// The output of a search that may find nothing.
fn search(site: &Site, arguments: &[&str], finds: bool) -> String {
    site.scribe(&[&["search"], arguments].concat(), i32::from(!finds)).0
}

#[test]
fn a_count_over_a_period_equals_the_list() {
    let site = Site::start();
    // Some lie on the edges of days, and one has no time.
    let times = Vec::from_iter(
        (0..90).map(|n| NEW_YEAR_MS + n * DAY_MS / 2 + [0, 0, 1, DAY_MS / 2 - 1][n as usize % 4]),
    );
    let lines = times
        .iter()
        .enumerate()
        .map(|(n, ms)| format!("{} user={}\n", Iso(*ms), ["ann", "bob", "cy"][n % 3]));
    append(&site.node, "app", &(lines.collect::<String>() + "user=ann\n"));
    site.scribe(&["streams", "set", "app", "--time-field", "__line__"], 0);
    let sum = |range: &str, period: &[&str], finds| -> u64 {
        let query = format!("sum by (user) (count_over_time({{stream=`app`}} | logfmt [{range}]))");
        let printed = search(&site, &[&[&query[..], "--format", "json"], period].concat(), finds);
        let document: Json = serde_json::from_str(&printed).unwrap_or(json!({"series": []}));
        let samples = document["series"]
            .as_array()
            .unwrap()
            .iter()
            .flat_map(|series| series["samples"].as_array().unwrap());
        samples.map(|sample| sample["value"].as_u64().unwrap()).sum()
    };
    let check = |since: u64, until: u64, range: &str| {
        let expected = times.iter().filter(|ms| (since..until).contains(ms)).count();
        let (since, until) = (Iso(since).to_string(), Iso(until).to_string());
        let (period, finds) = (["--since", &since, "--until", &until], expected > 0);
        let of_app = |option| search(&site, &[&["--stream", "app", option][..], &period].concat(), finds);
        let counts = [
            of_app("--values").lines().count(),
            of_app("--count").trim().parse().unwrap(),
            sum(range, &period, finds) as usize,
        ];
        assert_eq!(counts, [expected; 3], "{period:?} in steps of {range}");
    };
    for range in ["30d", "7d", "1d", "90d"] {
        check(NEW_YEAR_MS, NEW_YEAR_MS + 31 * DAY_MS, range);
    }
    for_each_seed(60, |seed| {
        let bytes = *blake3::hash(&seed.to_le_bytes()).as_bytes();
        let edge = |at: usize| {
            NEW_YEAR_MS - DAY_MS + u64::from(bytes[at] % 100) * DAY_MS / 2 + u64::from(bytes[at + 1] % 3) - 1
        };
        let (a, b) = (edge(0), edge(2));
        check(a.min(b), a.max(b), ["5h", "1d", "7d", "30d"][usize::from(bytes[4] % 4)]);
    });
    // The planted bug: a last step that is not cut short counts February, too.
    assert_ne!(sum("7d", &["--since", "2026-01-01", "--until", "2026-02-05"], true), 62);

    let table = search(
        &site,
        &["sum(count_over_time({stream=`app`} [30d]))", "--since", "2026-01-01", "--until", "2026-02-01"],
        true,
    );
    let words = ["START", "VALUE", "2026-01-01T00:00:00.000Z", "60", "2026-01-31T00:00:00.000Z", "2"];
    assert_eq!(Vec::from_iter(table.split_whitespace()), words);
    assert_eq!(search(&site, &["user=ann", "--count"], true), "31\n");
    assert_eq!(
        search(&site, &["user=ann", "-c", "--since", "1", "--until", "7", "--format", "json"], true),
        "{\"count\":2}\n"
    );
}

#[test]
fn a_users_day_is_found_in_nginx_postgresql_and_dotted_json() {
    let site = Site::start();
    let lines = |line: &dyn Fn(usize, &str) -> String| -> String {
        (0..12).map(|n| line(1 + n % 3, ["ann", "bob"][n % 2]) + "\n").collect()
    };
    import(
        &site,
        "web.log",
        &lines(&|day, user| format!(r#"::1 - {user} [0{day}/Mar/2026:00:30:00 +0000] "GET /""#)),
        &[],
        0,
    );
    let rows = lines(&|day, user| format!(r#"2026-03-0{day} 09:00:00.123 UTC,"{user}","shop",77,LOG"#));
    let refusal = import(&site, "db.csv", &rows, &[], 2);
    assert!(
        refusal.contains("a time in column 1. Use --no-header") && refusal.contains("--header"),
        "{refusal}"
    );
    site.says(&["search", "--stream", "db"], 1, "stream db not found");
    import(&site, "db.log", &rows, &["--no-header"], 0);
    // The seventh row repeats the first, and is skipped as a header.
    import(&site, "insists.csv", &rows, &["--header"], 0);
    assert_eq!(search(&site, &["--stream", "insists", "--count"], true), "10\n");
    let events = lines(&|day, user| {
        json!({"event.created": format!("2026-03-0{day}T09:00:00Z"), "user.name": user}).to_string()
    });
    import(&site, "app.json", &events, &["--id-field", "user.name,event.created"], 0);

    let day = ["--since", "2026-03-02", "--until", "2026-03-03", "--count"];
    for (stream, stages, field, count) in [
        ("web", "| pattern `<_> - <user> <_>` | user=`ann`", "__line__", "2\n"),
        ("db", "| json | column_2=`ann`", "column_1", "2\n"),
        ("app", "| json | user_name=`ann`", "event.created", "1\n"),
    ] {
        let question = [&["search", "--stream", stream, stages][..], &day].concat();
        let hint = if stream == "app" { r#"'["event.created"]'"# } else { field };
        site.says(&question, 1, &format!("own times are in this period: use --time-field {hint}\n"));
        assert_eq!(
            site.scribe(&[&question[..], &["--time-field", field]].concat(), 0),
            (count.to_owned(), String::new())
        );
        let since = ["search", "--stream", stream, "--since", "2026-03-03", "--count"];
        site.says(&since, 0, &format!("Run scribe streams set {stream} --time-field {hint}. "));
        assert_eq!(site.scribe(&[&since[..], &["--arrival"]].concat(), 0).1, "");
        assert_eq!(site.scribe(&["streams", "set", stream, "--time-field", field], 0).1, "");
        assert_eq!(site.scribe(&question, 0), (count.to_owned(), String::new()));
        let (_, said) = site.scribe(&[&["export", "--stream", stream][..], &day[..4]].concat(), 0);
        assert!(said.contains("use --by time with") && !said.contains("--time-field"), "{said}");
    }
    assert!(
        search(&site, &["--stream", "app", "-n", "1", "--columns", "user.name,__line__"], true)
            .contains("\tann\t{")
    );
    site.says(
        &["streams", "set", "ins*", "--columns", "usr"],
        0,
        "the field usr is not in the newest 10 events",
    );
    for (option, field, expected) in [
        ("--columns", "user.name,usr", "the field usr is not in the newest 6 events"),
        ("--line-field", "log", "the field log is not in the newest 6 events"),
        (
            "--time-field",
            "event_created",
            r#"lacks the field; to read its time, use --time-field '["event.created"]'"#,
        ),
    ] {
        let said = site.scribe(&["streams", "set", "app", option, field], 0).1;
        assert!(said.ends_with(&format!("{expected}\n")) && said.lines().count() == 1, "{said}");
    }
}

#[test]
fn an_empty_answer_names_a_cause_only_if_the_changed_search_finds_something() {
    let site = Site::start();
    append(&site.node, "audit", r#"{"time":"2026-03-01T09:00:00Z","user":"Ann","did":"pay twice"}"#);
    append(&site.node, "web", r#"{"log":"GET /","host":"edge"}"#);
    site.scribe(&["streams", "set", "web", "--line-field", "log"], 0);
    let said = |arguments: &[&str]| {
        let said = site.scribe(&[&["search"], arguments].concat(), 1).1;
        said.lines().last().unwrap().strip_prefix("scribe: no ").unwrap().to_owned()
    };
    let march = |query| [query, "--since", "2026-03-01", "--until", "2026-03-02"];
    for (arguments, cause) in [
        (&["ann"][..], "to ignore case, use -i"),
        (&["| json | user=`ann`"], "to ignore case, use -i"),
        (&["count_over_time({stream=`audit`} |= `ann` [1h])"], "to ignore case, use -i"),
        (&["twice pay"], r#"for its words in any order, search for '|= "twice" |= "pay"'"#),
        (&["|= `edge`"], "use --view stored"),
        (&march("Ann"), "use --time-field time"),
        (&march("count_over_time({stream=`audit`} [1d])"), "use --time-field time"),
    ] {
        assert!(said(arguments).ends_with(cause), "{arguments:?}: {}", said(arguments));
    }
    // The newest events are of another stream.
    append(&site.node, "busy", &"idle\n".repeat(300));
    for (arguments, stages) in [
        (&["user=Ann"][..], r#"| json | user="Ann""#),
        (&["-i", "user=ann twice"], r#"|= "twice" | json | user="ann""#),
    ] {
        site.says(
            &[&["search"], arguments].concat(),
            1,
            &format!("to filter by field, search for {stages}\n"),
        );
    }
    for arguments in [&["bob"][..], &["user=bob"], &["pay thrice"], &["|= `core`"], &["| json | user=`bob`"]]
    {
        assert_eq!(said(arguments), "events match", "{arguments:?}");
    }
    for arguments in [
        &march("bob")[..],
        &["Ann", "--until", "2026-03-01"],
        &["count_over_time({stream=`audit`} |= `Ann` [1h]) > 5"],
    ] {
        assert!(!said(arguments).contains("use "), "{arguments:?}: {}", said(arguments));
    }
    site.scribe(&["streams", "set", "audit", "--time-field", "time"], 0);
    assert!(
        said(&["Ann", "--until", "2026-03-01"])
            .ends_with("one of them has the time 2026-03-01T09:00:00.000Z")
    );
}

/// Runs each command of some advice, as a shell would.
fn paste(site: &Site, advice: &str) {
    let commands = Vec::from_iter(advice.lines().filter_map(|line| line.strip_prefix("  scribe ")));
    assert!(!commands.is_empty(), "{advice}");
    for arguments in commands {
        let mut shell = std::process::Command::new("sh");
        shell
            .args(["-c", &format!("exec \"$0\" {arguments}")])
            .arg(support::programs::scribe().get_program());
        let output =
            shell.env("SCRIBE_SERVER", site.node.url()).current_dir(site.home.path()).output().unwrap();
        assert!(output.status.success(), "{arguments}: {output:?}");
    }
}

#[test]
fn a_first_import_stores_whole_events_or_prints_the_commands_that_do() {
    let site = Site::start();
    let exported = vec![r#"{"at":"2026-03-05T15:04:05Z"}"#; 30].join(",");
    for (name, text, events) in [
        (
            "pg.log",
            "2026-03-05 15:04:05.123 CET [7] LOG:  statement: select 1\n\twhere at > '2024-01-02 00:00:00'\n\
             2026-03-05 15:04:06.000 CET [7] LOG:  disconnection\n",
            2,
        ),
        ("java.it's.log", "25/03/2026 15:04:05 ERROR failed\njava.lang.Error\n\tat a.B.c(B.java:1)\n", 1),
        ("export.json", &format!(r#"{{"exported_at":"2026-03-06T00:00:00Z","events":[{exported}]}}"#), 30),
        ("sizes.tsv", "id\tname\n1\t\"cut off\n2\tplain\n3\t27\"\n", 3),
    ] {
        let (said, stream) = (import(&site, name, text, &[], 2), name.split('.').next().unwrap());
        assert!(said.contains("Nothing was written"), "{said}");
        paste(&site, &said);
        let period: &[&str] =
            if name.ends_with(".log") { &["--since", "2026-03-05", "--until", "2026-03-26"] } else { &[] };
        let count = search(&site, &[&["--stream", stream, "--count"], period].concat(), true);
        assert_eq!(count.trim(), events.to_string(), "{said}");
    }
    // An import that succeeds says what the times need, too.
    paste(&site, &import(&site, "dpkg.log", "2026-03-05 15:04:05 status installed jq\n", &[], 0));
    let day = ["--stream", "dpkg", "--count", "--since", "2026-03-05", "--until", "2026-03-06"];
    assert_eq!(search(&site, &day, true).trim(), "1");
    // A flag keeps the lines apart, and a running job goes on.
    let trace = "ERROR:root:failed\nTraceback (most recent call last):\n";
    import(&site, "py.log", trace, &["--keep-whole"], 0);
    assert!(import(&site, "py.log", &trace.repeat(2), &[], 0).contains("--multiline"));
}

#[test]
fn a_warning_names_the_stream_and_the_order_of_its_dates() {
    let site = Site::start();
    append(
        &site.node,
        "shop",
        &String::from_iter((1..=28).map(|day| format!("{day:02}/03/2026 09:00:00Z sold\n"))),
    );
    let advice = "run scribe streams set shop --date-order day-first\n";
    site.says(&["streams", "set", "shop", "--time-field", "__line__"], 0, advice);
    site.says(&["search", "--stream", "shop", "--since", "2026-03-01", "--until", "2026-04-01"], 0, advice);
    site.says(&["search", "count_over_time({stream=`shop`} [1h])"], 0, advice);
}
