//! Warns where an export selects other events than `scribe search` does with the same words, because their defaults differ.

use std::time::Duration;

use client::{Client, SearchQuery};
use search::query::{LogQuery, Pushed, SettingsTable, is_otlp_label, quote};
use tokio::time::timeout;

use super::ExportArgs;
use crate::{
    bar,
    selection::{Question, Selection},
};

/// A warning is not worth a longer wait.
const ASK_WITHIN: Duration = Duration::from_secs(5);

const BY_ARRIVAL: &str = "warning: export applies --since and --until to the arrival time, but scribe search uses a stream's time field. Use \
     --by time to match the search, or --by arrival to silence this warning";

pub(super) async fn stream_settings(client: &Client) -> Option<SettingsTable> {
    timeout(ASK_WITHIN, client.stream_settings()).await.ok()?.ok().map(SettingsTable)
}

/// A server that cannot tell costs only the warnings.
pub(super) async fn warn_of_defaults(args: &ExportArgs, selection: &Selection, client: &Client) {
    let Some(selector) = selection.selector.as_ref().filter(|_| args.evidence.is_none()) else { return };
    let may_differ_in_time = args.by.is_none() && selection.is_by_arrival();
    // A search for plain text sees the stored events, too.
    let question = args.question().ok().filter(|question| {
        args.view.is_none()
            && question.text.is_none()
            && question.query.log().is_some_and(LogQuery::depends_on_view)
    });
    if !may_differ_in_time && question.is_none() {
        return;
    }
    let Some(settings) = stream_settings(client).await else { return };
    if may_differ_in_time && settings.has_times_for(selector) {
        bar::say(BY_ARRIVAL);
    }
    let Some(question) = question else { return };
    let line = if settings.has_lines_for(selector) {
        "only the log line (of a Loki entry, or in the stream's line field)"
    } else if timeout(ASK_WITHIN, has_pushed(client, &question)).await == Ok(Some(true)) {
        "only the log line of Loki entries"
    } else {
        return;
    };
    bar::say(&format!(
        "warning: export matches --query against the stored JSON, but scribe search matches {line}. Use --view line to \
         match the search, or --view stored to silence this warning"
    ));
}

/// Whether a query selects entries of Loki's push. Their labels tell that without a scan of the sealed events.
async fn has_pushed(client: &Client, question: &Question) -> Option<bool> {
    let mut names = client.label_names(&question.logql).await.ok()?;
    names.retain(|name| name != "stream");
    if names.is_empty() || !names.iter().all(|name| is_otlp_label(name)) {
        return Some(!names.is_empty());
    }
    // OpenTelemetry's events have these labels, too.
    let streams = question
        .selector()?
        .only_stream()
        .map_or_else(|| "=~\".+\"".to_owned(), |name| format!("={}", quote(name)));
    let mut newest = SearchQuery::stored(format!("{{stream{streams}, service_name!=\"\"}}"));
    newest.newest_first = true;
    let events = client.search(newest).next(1).await.ok()??;
    Some(Pushed::of(&events.first()?.value).is_some())
}
