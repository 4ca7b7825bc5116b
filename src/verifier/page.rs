//! The verdict as one printable page of HTML.

use proof::{evidence::Rejection, terminal::printable, time::Iso};
use serde_json::Value as Json;

use crate::{Report, Request, started_ms};

/// The lines of a verdict that have rows of their own, or stand beside the headline.
const SHOWN_APART: [&str; 6] =
    ["signed by ", "cosigned by ", "still trusted: ", "removed under ", "not covered: ", "taken on trust: "];

fn escaped(text: &str) -> String {
    printable(text.as_bytes(), usize::MAX).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

pub fn render(request: &Request<'_>, outcome: &Result<Report, Rejection>) -> String {
    let (head, mut rows) = match outcome {
        Ok(report) => (top_of(report), rows_of(report)),
        Err(Rejection::Wrong(problem)) => {
            (top("wrong", "Wrong: do not rely on this evidence", problem), Vec::new())
        }
        Err(other) => (
            top("undecided", "Cannot tell: this evidence is not verified", &other.to_string()),
            rows_of_undecided(other),
        ),
    };
    let expected = request.expected.expected();
    let asked = [
        expected.stream.map(|name| format!("stream {name}")),
        expected.since.map(|since| format!("from {since}")),
        expected.until.map(|until| format!("to before {until}")),
    ];
    let asked = asked.into_iter().flatten().reduce(|text, more| text + " " + &more);
    rows.push((
        "Asked for",
        vec![asked.unwrap_or_else(|| "no stream or range; the evidence names its own".to_owned())],
    ));
    rows.push((
        "Checked",
        vec![format!(
            "{} at {}, by scribe-verify {}",
            request.path.display(),
            Iso(started_ms()),
            env!("CARGO_PKG_VERSION")
        )],
    ));
    let mut page = format!("{}{head}<table>\n", include_str!("page.html"));
    for (name, lines) in rows {
        let lines = lines.iter().map(|line| escaped(line)).reduce(|text, more| text + "<br>" + &more);
        page += &format!(
            "<tr><th scope=\"row\">{name}</th><td>{}</td></tr>\n",
            lines.as_deref().unwrap_or("none")
        );
    }
    page + "</table>\n<p>This page is not signed. Rely on it only if you ran the verifier yourself.</p>\n</html>\n"
}

fn top(class: &str, heading: &str, summary: &str) -> String {
    format!("<h1 class=\"{class}\">{heading}</h1>\n<p>{}.</p>\n", escaped(summary))
}

/// The headline, and beside it all that was not checked: many readers stop there.
fn top_of(Report { lines, document }: &Report) -> String {
    let texts = |field: &str| {
        Vec::from_iter(document[field].as_array().into_iter().flatten().filter_map(Json::as_str))
    };
    let summary = format!("This program has {}", lines[0]);
    let mut html = match texts("exceptions").is_empty() {
        true => top("verified", "Verified", &summary),
        false => top("partly", "Verified only in part", &summary),
    };
    for (name, items) in [("Not covered", texts("not_covered")), ("Taken on trust", texts("unchecked"))] {
        let items: String = items.iter().map(|item| ["<li>", &escaped(item), "</li>"].concat()).collect();
        if !items.is_empty() {
            html += &format!("<h2>{name}</h2>\n<ul>{items}</ul>\n");
        }
    }
    html
}

/// What the evidence has, if only removals leave the verdict open.
fn rows_of_undecided(rejection: &Rejection) -> Vec<(&'static str, Vec<String>)> {
    let Rejection::Removed { document, .. } = rejection else { return Vec::new() };
    let text = |value: &Json| value.as_str().map(str::to_owned);
    let texts = |field: &str| document[field].as_array().into_iter().flatten().filter_map(text).collect();
    vec![
        ("Stream", Vec::from_iter(text(&document["stream"]))),
        ("Range", vec![format!("from position {} to before {}", document["start"], document["end"])]),
        ("Count", vec![document["records"].to_string()]),
        ("Keys", texts("signers")),
        ("Witnesses", texts("cosigners")),
        ("Not covered", texts("not_covered")),
    ]
}

fn rows_of(Report { lines, document }: &Report) -> Vec<(&'static str, Vec<String>)> {
    let after = |start| lines.iter().filter_map(|line| line.strip_prefix(start)).map(str::to_owned).collect();
    let [keys, witnesses, trusted, removals, ..] = SHOWN_APART.map(after);
    let mut details =
        lines.iter().skip(1).filter(|line| !SHOWN_APART.iter().any(|start| line.starts_with(start))).cloned();
    let times = ["after", "before"]
        .map(|side| Some(format!("arrived {side} {}", document[format!("complete_{side}")].as_str()?)));
    let stream = document.get("stream").and_then(Json::as_str).unwrap_or("the whole ledger");
    vec![
        ("Stream", vec![stream.to_owned()]),
        ("Range", times.into_iter().flatten().chain(details.next()).collect()),
        ("Count", vec![document["records"].to_string()]),
        ("Keys", keys),
        ("Witnesses", witnesses),
        ("Still trusted", trusted),
        ("Removed under", removals),
        ("Details", details.collect()),
    ]
}
