//! The verdict as one printable page of HTML.

use proof::{evidence::Rejection, terminal::printable, time::Iso};
use serde_json::Value as Json;

use crate::{Report, Request, started_ms};

/// The lines of a verdict that have rows of their own.
const SHOWN_APART: [&str; 4] = ["signed by ", "cosigned by ", "still trusted: ", "not covered: "];

fn escaped(text: &str) -> String {
    printable(text.as_bytes(), usize::MAX).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

pub fn render(request: &Request<'_>, outcome: &Result<Report, Rejection>) -> String {
    let (heading, summary, mut rows) = match outcome {
        Ok(report) => (
            r#"<h1 class="verified">Verified</h1>"#,
            format!("This program has {}", report.lines[0]),
            rows_of(report),
        ),
        Err(Rejection::Wrong(problem)) => {
            ("<h1>Wrong: do not rely on this evidence</h1>", problem.clone(), Vec::new())
        }
        Err(other) => ("<h1>Cannot tell: this evidence is not verified</h1>", other.to_string(), Vec::new()),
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
    let mut page =
        format!("{}{heading}\n<p>{}.</p>\n<table>\n", include_str!("page.html"), escaped(&summary));
    for (name, lines) in rows {
        let lines = lines.iter().map(|line| escaped(line)).reduce(|text, more| text + "<br>" + &more);
        page += &format!(
            "<tr><th scope=\"row\">{name}</th><td>{}</td></tr>\n",
            lines.as_deref().unwrap_or("none")
        );
    }
    page + "</table>\n<p>This page is not signed. Rely on it only if you ran the verifier yourself.</p>\n</html>\n"
}

fn rows_of(Report { lines, document }: &Report) -> Vec<(&'static str, Vec<String>)> {
    let after = |start| lines.iter().filter_map(|line| line.strip_prefix(start)).map(str::to_owned).collect();
    let [keys, witnesses, trusted, gaps] = SHOWN_APART.map(after);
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
        ("Not covered", gaps),
        ("Details", details.collect()),
    ]
}
