//! The verdict as one printable page of HTML.

use proof::{
    evidence::{Rejection, Topic},
    terminal::printable,
};
use serde_json::Value as Json;
use types::time::Iso;

use crate::{Answer, Report, Request, started_ms};

const TERMS: &str = "<p>The <i>operator</i> runs the ledger, and <i>senders</i> write events to it. A <i>position</i> is a \
    record's number in the ledger, counted across all streams. A <i>digest</i> is a hash of one stream's events so far, and \
    <i>begins</i> is that hash at the start of the range. A <i>checkpoint</i> is the ledger's \
    signed size and hash. A <i>witness</i> is an independent party that also signs checkpoints.</p>\n";

fn escaped(text: &str) -> String {
    printable(text.as_bytes(), usize::MAX).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

pub fn render(
    request: &Request<'_>,
    outcome: &Result<Report, Rejection>,
    answer: Option<&dyn Answer>,
) -> String {
    let (head, mut rows) = match outcome {
        Ok(report) => (top_of(report), rows_of(report)),
        Err(Rejection::Wrong(problem)) => {
            (top("wrong", "Verification failed: do not rely on this evidence", problem), Vec::new())
        }
        Err(other) => (
            top("undecided", "Cannot tell: this evidence is not verified", &other.to_string()),
            rows_of_undecided(other),
        ),
    };
    rows.splice(0..0, answer.map(Answer::rows).unwrap_or_default());
    let expected = request.expected.expected();
    let asked = [
        expected.stream.map(|name| format!("stream {name}")),
        expected.since.map(|since| format!("from {since}")),
        expected.until.map(|until| format!("to {until} (exclusive)")),
    ];
    let asked = asked.into_iter().flatten().reduce(|text, more| text + " " + &more);
    rows.push((
        "Requested",
        vec![asked.unwrap_or_else(|| {
            "no stream or range was specified, so the evidence was checked for the range that it states"
                .to_owned()
        })],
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
    page + "</table>\n"
        + TERMS
        + "<p>This page is not signed. Rely on it only if you ran the verifier yourself.</p>\n</html>\n"
}

fn top(class: &str, heading: &str, summary: &str) -> String {
    format!("<h1 class=\"{class}\">{heading}</h1>\n<p>{}.</p>\n", escaped(summary))
}

/// The headline, and beside it all that was not checked: many readers stop there.
fn top_of(report: &Report) -> String {
    let summary = format!("The verifier has {}", report.headline);
    let top = match report.extent.exceptions.is_empty() {
        true => top("verified", "Verified", &summary),
        false => top("partly", "Verified only in part", &summary),
    };
    let items: String = report
        .texts(Topic::is_unproven)
        .iter()
        .map(|item| ["<li>", &escaped(item), "</li>"].concat())
        .collect();
    format!("{top}<h2>Not proven</h2>\n<ul>{items}</ul>\n")
}

/// What the evidence has, if only removals leave the verdict open.
fn rows_of_undecided(rejection: &Rejection) -> Vec<(&'static str, Vec<String>)> {
    let Rejection::Removed { document, .. } = rejection else { return Vec::new() };
    let text = |value: &Json| value.as_str().map(str::to_owned);
    let texts = |field: &str| document[field].as_array().into_iter().flatten().filter_map(text).collect();
    vec![
        ("Stream", Vec::from_iter(text(&document["stream"]))),
        ("Range", vec![format!("ledger positions {} to {} (exclusive)", document["start"], document["end"])]),
        ("Records", vec![document["records"].to_string()]),
        ("Signed by", texts("signers")),
        ("Witnesses", texts("cosigners")),
        ("Not proven", texts("not_covered")),
    ]
}

fn rows_of(report: &Report) -> Vec<(&'static str, Vec<String>)> {
    let (extent, on) = (&report.extent, |wanted| report.texts(|topic| topic == wanted));
    let times = [("after", extent.after_ms), ("before", extent.before_ms)]
        .map(|(side, ms)| Some(format!("received by the ledger {side} {}", Iso(ms?))));
    let mut rows = vec![
        ("Stream", vec![extent.stream.as_deref().unwrap_or("the whole ledger").to_owned()]),
        ("Range", times.into_iter().flatten().chain(on(Topic::Range)).collect()),
        ("Records", vec![report.document["records"].to_string()]),
        ("Signed by", on(Topic::Signer)),
        ("Witnesses", on(Topic::Cosigner)),
    ];
    let removals = on(Topic::Removal);
    if !removals.is_empty() {
        rows.push(("Removals authorized by", removals));
    }
    rows.push(("Details", report.texts(|topic| matches!(topic, Topic::Detail | Topic::Background))));
    rows
}
