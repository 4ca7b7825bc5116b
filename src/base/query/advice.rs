//! What a valid query probably does not mean. Loki's clients send such queries on purpose, so only people are told.

use super::{
    Query,
    log::{Expected, Format, LabelFilter, SENDER, STREAM, Stage, TextTest, is_reserved},
    metric::Operation,
};

impl Query {
    /// Names a field that the query uses where it is always empty, or a sender that it may fail to exclude.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let log = self.log()?;
        if let Some((name, _)) = log.selector.0.iter().find(|(name, _)| name != STREAM) {
            let stage = if is_reserved(name.as_bytes()) { "" } else { "| json " };
            return Some(format!(
                "a selector has only the label stream, so {name} is empty: filter by {stage}| {name}=…"
            ));
        }
        let unparsed: Vec<_> =
            log.stages.iter().take_while(|stage| !matches!(stage, Stage::Extract(_))).collect();
        let mut names: Vec<&str> = unparsed.iter().flat_map(|stage| filtered(stage)).collect();
        if let Self::Metric(metric) = self
            && unparsed.len() == log.stages.len()
            && let Some(Operation::Sum { by } | Operation::Count { by }) = metric.operations.first()
        {
            names.extend(by.iter().map(String::as_str));
        }
        if let Some(name) = names.into_iter().find(|name| !is_reserved(name.as_bytes())) {
            return Some(format!(
                "no | json or | logfmt comes before the field {name}, so it is empty in every event"
            ));
        }
        let name = log.stages.iter().find_map(|stage| match stage {
            Stage::Filter(filter) => excluded_sender_without_id(filter),
            _ => None,
        })?;
        Some(format!(
            "sender!={name:?} does not exclude a key from `scribe access create`, whose name ends in #ID; \
             a pattern such as sender!~\"ann(#.*)?\" does"
        ))
    }

    /// What may have kept a filter on a field of JSON from matching.
    #[must_use]
    pub fn advice_if_empty(&self) -> Option<String> {
        let stages = &self.log()?.stages;
        if self.log()?.uses_sender() {
            let advice = "an API key's name ends in #ID, as in sender=~\"ann#.*\"; an event's own field is sender_extracted";
            return Some(advice.to_owned());
        }
        let parsed = stages.iter().skip_while(|stage| !matches!(stage, Stage::Extract(Format::Json)));
        let names: Vec<&str> = parsed.flat_map(filtered).collect();
        Some(match names.iter().find(|name| is_reserved(name.as_bytes()) && !name.starts_with('_')) {
            Some(name) => {
                format!("{name} is the ledger's own label; an event's field of that name is {name}_extracted")
            }
            None => format!(
                "| json skips arrays: if {} is one, filter by its text, as in | json a=\"tags\" | a=~\".*red.*\"",
                names.first()?
            ),
        })
    }
}

fn excluded_sender_without_id(filter: &LabelFilter) -> Option<&str> {
    match filter {
        LabelFilter::Text(label, TextTest { expected: Expected::Text(name), is_negated: true }) => {
            (label == SENDER && !name.is_empty() && !name.contains('#')).then_some(name)
        }
        LabelFilter::And(parts) | LabelFilter::Or(parts) => parts.iter().find_map(excluded_sender_without_id),
        LabelFilter::Text(..) | LabelFilter::Number(..) => None,
    }
}

fn filtered(stage: &Stage) -> Vec<&str> {
    if let Stage::Filter(filter) = stage { filter.names() } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_that_are_always_empty_are_named() {
        let warning = |text: &str| Query::parse(text).unwrap().warning();
        for text in [
            r#"{stream="a",user!="ann"}"#,
            r#"{stream="a"} | user!="ann" | json"#,
            r#"topk(1, sum by (user) (count_over_time({stream="a"} [1d])))"#,
        ] {
            assert!(warning(text).unwrap().contains(" user"), "{text}");
        }
        for text in [
            r#"{stream="a"} | sender="ann" | logfmt | user="ann""#,
            r#"sum by (stream) (rate({stream="a"} [1d]))"#,
        ] {
            assert_eq!(warning(text), None, "{text}");
        }
    }

    #[test]
    fn a_sender_that_is_excluded_without_its_id_is_named() {
        let warning =
            |filter: &str| Query::parse(&format!(r#"{{stream="a"}} | {filter}"#)).unwrap().warning();
        for filter in [r#"sender!="bob""#, r#"seq>1 and sender!="bob""#] {
            assert!(warning(filter).unwrap().starts_with(r#"sender!="bob" does not exclude"#), "{filter}");
        }
        for filter in
            [r#"sender!="bob#1""#, r#"sender!="""#, r#"sender!~"bob(#.*)?""#, r#"json | user!="bob""#]
        {
            assert_eq!(warning(filter), None, "{filter}");
        }
    }
}
