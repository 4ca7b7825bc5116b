//! Which events `search`, `erase` and `export` were asked for: the query that a user's text stands for, and the range.

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use clap::Args;
use client::{By, Client, CountQuery, RecordFilter, SearchQuery};
use proof::stream_name::StreamName;
use regex::Regex;
use search::query::{Query, Selector, SettingsTable, View, counted_events, ignoring_case, quote};

use super::{
    Failure, bar, ledger_time,
    moment::{Moment, warn_if_beyond_end},
    patience::within_rate_limit,
    positive,
};

/// How LogQL begins even if it has a mistake, and JSON or a log line does not: with a selector, or with functions around one.
static LOGQL: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"(?s)^\s*(?:#[^\n]*\n\s*)*(?:[0-9.]+\s*[-+*/]\s*)?(?:[a-z_(][^{]*\(\s*(?:[0-9.]+\s*,\s*)?|\(\s*)?\{\s*(?:stream\b|[A-Za-z_][A-Za-z0-9_.]*\s*(?:=|!=|!~)|\}\s*[|!\[])").ok()
});

/// A query in LogQL, as it is sent and as it is parsed.
#[derive(Debug)]
pub(super) struct Question {
    pub logql: String,
    pub query: Query,
    /// What was typed, if that was taken as plain text.
    pub text: Option<PlainText>,
}

/// Plain text, and where it is looked for.
#[derive(Debug)]
pub(super) struct PlainText {
    pub selector: String,
    pub typed: String,
    pub ignores_case: bool,
}

impl Question {
    /// Reads what a user has typed: LogQL, the stages of a log query without their selector, or else plain text.
    /// `text_option` is the option that makes anything plain text.
    pub(super) fn read(typed: &str, stream: Option<&StreamName>, text_option: &str) -> Result<Self, Failure> {
        let advice = format!("to search for this as plain text, use {text_option}");
        if is_logql(typed) {
            return match stream {
                Some(_) => Err(Failure::Usage(format!(
                    "the query already selects its streams: omit --stream; {advice}"
                ))),
                None => Self::parse(typed.to_owned()).map_err(|failure| failure.and(&advice)),
            };
        }
        if is_stage(typed.trim_start()) {
            let logql = format!("{} {typed}", selector(stream));
            return Self::parse(logql.clone())
                .map_err(|failure| failure.and(&format!("the query is {logql}; {advice}")));
        }
        Self::of_text(typed, stream)
    }

    /// The events that contain `text`.
    pub(super) fn of_text(text: &str, stream: Option<&StreamName>) -> Result<Self, Failure> {
        match text {
            "" => Self::parse(selector(stream)),
            text => {
                let plain =
                    PlainText { selector: selector(stream), typed: text.to_owned(), ignores_case: false };
                let question = Self::parse(format!("{} |= {}", plain.selector, quote(text)))?;
                Ok(Self { text: Some(plain), ..question })
            }
        }
    }

    fn parse(logql: String) -> Result<Self, Failure> {
        let query = Query::parse(&logql).map_err(|error| Failure::Usage(error.message().to_owned()))?;
        Ok(Self { logql, query, text: None })
    }

    pub(super) fn ignoring_case(self) -> Result<Self, Failure> {
        let logql = ignoring_case(&self.logql).map_err(|error| Failure::Usage(error.message().to_owned()))?;
        let text = self.text.map(|text| PlainText { ignores_case: true, ..text });
        Ok(Self { text, ..Self::parse(logql)? })
    }

    /// Warns of a sender that is not excluded.
    pub(super) fn warn(&self) {
        self.query.warning().into_iter().for_each(|warning| bar::say(&format!("warning: {warning}")));
    }

    /// The log query; of a metric query, that of its events, if they are simply those of the period.
    pub(super) fn events(&self) -> Option<&str> {
        match self.query {
            Query::Log(_) => Some(&self.logql),
            Query::Metric(_) => counted_events(&self.logql),
        }
    }

    pub(super) fn selector(&self) -> Option<Selector> {
        self.query.log().map(|log| log.selector().clone())
    }
}

/// Whatever parses and selects events is LogQL. `{}` alone is JSON.
fn is_logql(typed: &str) -> bool {
    let is_json = || serde_json::from_str::<serde::de::IgnoredAny>(typed).is_ok();
    Query::parse(typed).is_ok_and(|query| !query.logs().is_empty() && !is_json())
        || LOGQL.as_ref().is_some_and(|logql| logql.is_match(typed))
}

/// Whether text begins as the stages of a log query do.
fn is_stage(text: &str) -> bool {
    let negated = text.strip_prefix("!=").or_else(|| text.strip_prefix("!~"));
    text.starts_with('|') || negated.is_some_and(|rest| rest.trim_start().starts_with(['"', '`']))
}

fn selector(stream: Option<&StreamName>) -> String {
    stream.map_or_else(|| r#"{stream=~".+"}"#.to_owned(), |stream| Selector::text_of_stream(stream.as_str()))
}

// The flags that say how a query is read, and where it looks. Clap would show a doc comment as the command's description.
#[derive(Debug, Args)]
#[group(id = "criteria")]
pub(super) struct Criteria {
    /// Search only this stream, instead of all readable streams.
    #[arg(long, value_name = "NAME", help_heading = "Search")]
    stream: Option<StreamName>,
    /// Treat QUERY as plain text, even if it looks like LogQL.
    #[arg(long, short = 'F', help_heading = "Search")]
    text: bool,
    /// Ignore case in text, line filters and field filters.
    #[arg(long, short = 'i', help_heading = "Search")]
    ignore_case: bool,
    /// Match only an event's log line (line, the default for LogQL) or the whole stored event (stored, the default for plain
    /// text). Applies to Loki entries and streams with a line field.
    #[arg(long, help_heading = "Search")]
    view: Option<View>,
    /// Start at this time (1h, 2026-03-01, 2026-03-01T12:00Z) or position, inclusive.
    #[arg(long, value_name = "TIME|SEQ", help_heading = "Time range")]
    pub since: Option<Moment>,
    /// End at this time or position, exclusive.
    #[arg(long, value_name = "TIME|SEQ", help_heading = "Time range")]
    pub until: Option<Moment>,
    /// Apply --since and --until to this JSON field of the events, such as eventTime, or with __line__ to the first time in
    /// their text.
    #[arg(long, value_name = "PATH", help_heading = "Time range")]
    pub time_field: Option<String>,
    /// Time zone for --time-field values without a UTC offset, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE", requires = "time_field", allow_hyphen_values = true)]
    #[arg(help_heading = "Time range")]
    pub time_zone: Option<String>,
    /// Use the arrival time, even for streams that have a time field.
    #[arg(long, conflicts_with = "time_field", help_heading = "Time range")]
    pub arrival: bool,
    /// Stop after this many events.
    #[arg(long, short = 'n', value_parser = positive, help_heading = "Search")]
    pub limit: Option<usize>,
    /// Begin with the newest event instead of the oldest.
    #[arg(long, short = 'r', visible_alias = "reverse", help_heading = "Search")]
    pub newest_first: bool,
}

impl Criteria {
    /// What was typed, before [`Criteria::with_case`].
    pub(super) fn question(&self, typed: &str) -> Result<Question, Failure> {
        let stream = self.stream.as_ref();
        if self.text { Question::of_text(typed, stream) } else { Question::read(typed, stream, "--text") }
    }

    pub(super) fn with_case(&self, question: Question) -> Result<Question, Failure> {
        if self.ignore_case { question.ignoring_case() } else { Ok(question) }
    }

    /// The selection, before [`Criteria::adapt`].
    pub(super) fn selection(&self, question: &Question) -> Result<Selection, Failure> {
        let selection = Selection {
            selector: question.selector(),
            since: self.since,
            until: self.until,
            time_field: self.time_field.clone(),
            time_zone: self.time_zone.clone(),
            view: self.view.unwrap_or(if question.text.is_some() { View::Stored } else { View::Line }),
            by_time: matches!(question.query, Query::Metric(_)) && self.time_field.is_some(),
            ..Selection::default()
        };
        selection.check().map(|()| selection)
    }

    /// Adapts a selection to the time fields of its streams unless the command `goes_by_arrival`.
    pub(super) async fn adapt(
        &self,
        client: &Client,
        question: &Question,
        selection: &mut Selection,
        goes_by_arrival: bool,
    ) -> Result<(), Failure> {
        let settings = SettingsTable(within_rate_limit(|| client.stream_settings()).await?);
        if !self.arrival && !goes_by_arrival && self.time_field.is_none() {
            selection.by_time =
                question.query.logs().iter().any(|log| settings.has_times_for(log.selector()));
        }
        selection.settings = Arc::new(settings);
        Ok(())
    }
}

/// The streams and the range of a command.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    /// None where records that are not events count, too.
    pub selector: Option<Selector>,
    pub since: Option<Moment>,
    pub until: Option<Moment>,
    pub time_field: Option<String>,
    pub time_zone: Option<String>,
    pub view: View,
    /// Whether range and order go by own times.
    pub by_time: bool,
    /// Whether the period is only the range in a metric query's brackets.
    pub has_implied_period: bool,
    /// Whether the events are exported as evidence, which can go only by arrival.
    pub is_for_evidence: bool,
    /// The settings of streams, once they were asked for.
    pub settings: Arc<SettingsTable>,
}

impl Selection {
    pub(super) fn check(&self) -> Result<(), Failure> {
        let is_reversed = match (self.since, self.until) {
            (Some(Moment::Time(since)), Some(Moment::Time(until))) => since > until,
            (Some(Moment::Seq(since)), Some(Moment::Seq(until))) => since > until,
            _ => false,
        };
        if is_reversed {
            return Err(Failure::Usage("--since is after --until".to_owned()));
        }
        if self.time_field.is_some() && !self.has_time() && !self.by_time {
            let why = "--time-field needs a time such as 2026-03-01 in --since or --until (a plain number is a position). It \
                 filters events and does not sort them";
            return Err(Failure::Usage(why.to_owned()));
        }
        Ok(())
    }

    pub(super) fn has_time(&self) -> bool {
        [self.since, self.until].iter().any(|moment| matches!(moment, Some(Moment::Time(_))))
    }

    pub(super) fn is_by_arrival(&self) -> bool {
        self.has_time() && !self.has_own_times()
    }

    pub(super) const fn has_own_times(&self) -> bool {
        self.by_time || self.time_field.is_some()
    }

    /// Warns of a wrong clock, which it returns, and of a position beyond the end. `filter` has to be within the
    /// caller's grants.
    pub(super) async fn warn(
        &self,
        client: &Client,
        filter: &RecordFilter,
    ) -> Result<Option<String>, Failure> {
        warn_if_beyond_end(client, filter, [self.since, self.until]).await;
        if self.is_by_arrival() { ledger_time::warn_if_off(client, filter).await } else { Ok(None) }
    }

    const fn by(&self) -> By {
        if self.by_time { By::Time } else { By::Arrival }
    }

    pub(super) fn count(&self, logql: &str) -> CountQuery {
        let mut query = CountQuery::new(logql);
        (query.view, query.by) = (self.view, self.by());
        (query.time_field, query.time_zone) = (self.time_field.clone(), self.time_zone.clone());
        query
    }

    pub(super) fn search(&self, logql: &str) -> SearchQuery {
        let mut query = SearchQuery::new(logql);
        (query.from, query.since_ms) = self.since.map_or((None, None), Moment::split);
        (query.to, query.until_ms) = self.until.map_or((None, None), Moment::split);
        query.time_field.clone_from(&self.time_field);
        (query.time_zone, query.view, query.by) = (self.time_zone.clone(), self.view, Some(self.by()));
        query
    }
}

/// Prints the server's advice. Later pages repeat it with other examples, so each kind counts only where it comes first.
#[derive(Debug, Default)]
pub(super) struct Warnings(BTreeSet<String>);

impl Warnings {
    pub(super) fn say(&mut self, warnings: &[String]) {
        let kind = |warning: &String| warning.split(':').next().unwrap_or_default().to_owned();
        for warning in warnings.iter().filter(|warning| !self.0.contains(&kind(warning))) {
            bar::say(&format!("warning: {}", proof::terminal::escape(warning.as_bytes())));
        }
        self.0.extend(warnings.iter().map(kind));
    }
}

/// Warns of the matches that `--time-field` has left out.
pub(super) fn warn_without_time(events: u64, time_field: Option<&str>) {
    if let (1.., Some(field)) = (events, time_field) {
        bar::say(&format!("warning: matching events skipped because they have no time in {field}: {events}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(typed: &str) -> Result<String, String> {
        let question = Question::read(typed, None, "--text");
        question.map(|question| question.logql).map_err(|failure| failure.message().unwrap())
    }

    #[test]
    fn text_that_resembles_logql_is_text() {
        for text in
            [r#"{"user""#, r#"{"a":"b=c"}"#, "{}", "{", "404", "1+1", "rate(5)", "sum", "a | b", "f({})"]
        {
            assert_eq!(read(text), Ok(format!(r#"{{stream=~".+"}} |= {}"#, quote(text))));
        }
    }

    #[test]
    fn the_option_of_a_stream_names_no_output() {
        let stream = "stderr".parse().unwrap();
        for typed in ["", "text", "!= `a`", "| json"] {
            let selector = Question::read(typed, Some(&stream), "--text").unwrap().selector().unwrap();
            assert_eq!(selector.only_stream(), Some("stderr"));
        }
    }

    #[test]
    fn logql_is_never_searched_for_as_text() {
        for logql in [
            r#"quantile_over_time(0.99, {stream="web"} | json | unwrap ms [1h])"#,
            "# failed logins\n{stream=`a`} |= `b`",
            r#"2 * (3 + sum(rate({stream="a"} [1m])))"#,
            r#" {stream="a"} |= "b""#,
            r#"topk(3, sum by (a) (rate({stream!="a"} [1m])))"#,
        ] {
            assert_eq!(read(logql).as_deref(), Ok(logql));
        }
        assert_eq!(read("| json").as_deref(), Ok(r#"{stream=~".+"} | json"#));
        assert_eq!(read(r#"!= "a""#).as_deref(), Ok(r#"{stream=~".+"} != "a""#));
        for broken in [
            "{stream=a}",
            r#"{stream:"a"}"#,
            r#"{job="a""#,
            r#"rate({stream="a"})"#,
            "| jsno",
            "quantile_over_time(0.5, {a=`b`})",
        ] {
            assert!(read(broken).unwrap_err().ends_with("use --text"), "{broken}");
        }
    }
}
