//! Text that was searched for literally but reads as comparisons of fields, such as `verb=delete status>=400`, and the stages that
//! it probably stands for. Search boxes and `scribe search` turn plain text into line filters, so the advice is the same for both.

use std::collections::BTreeSet;

use base::spelling::nearest;

use super::{
    FieldSample, LogQuery,
    fields::is_name,
    log::{Needle, is_reserved},
    quote,
};

/// Longer text is a pasted line.
const TEXT_BYTES_MAX: usize = 512;

/// An operator comes before those that it begins with.
const OPERATORS: [&str; 8] = [">=", "<=", "!=", "==", "=", ">", "<", ":"];

#[derive(Clone, Debug)]
struct Comparison {
    /// As it was typed, such as `user.name`.
    path: String,
    operator: &'static str,
    value: String,
    is_quoted: bool,
}

/// A word, a phrase in quotes, or a comparison.
#[derive(Clone, Debug)]
struct Term {
    text: String,
    comparison: Option<Comparison>,
}

/// The text of a query's line filters, of which some part reads as a comparison.
#[derive(Clone, Debug)]
pub struct Comparisons(Vec<Term>);

impl LogQuery {
    /// None unless the query looks for text that reads as a comparison.
    #[must_use]
    pub fn comparisons(&self) -> Option<Comparisons> {
        let text_of = |needle: &Needle| match needle {
            Needle::Text(finder, _) => String::from_utf8(finder.needle().to_vec()).ok(),
            Needle::Pattern(pattern) => pattern.text_in_any_case().map(str::to_owned),
            Needle::Address(_) => None,
        };
        let mut texts = Vec::new();
        for filter in &self.line_filters {
            let ([needle], false) = (&filter.any_of[..], filter.is_negated) else { return None };
            let text = text_of(needle)?;
            // Beside other filters, a text with spaces was typed in quotes.
            let is_phrase = self.line_filters.len() > 1 && text.contains(' ') && !text.contains('"');
            texts.push(if is_phrase { format!("\"{text}\"") } else { text });
        }
        let text = Some(texts.join(" ")).filter(|text| text.len() <= TEXT_BYTES_MAX)?;
        let (mut rest, mut terms) = (text.trim(), Vec::new());
        while !rest.is_empty() {
            let (term, after) = split_term(rest);
            terms.push(term);
            rest = after.trim_start();
        }
        terms.iter().any(|term| term.comparison.is_some()).then_some(Comparisons(terms))
    }
}

/// The first word or phrase without its quotes, whether it had any, and the text behind it.
fn split_word(text: &str) -> (&str, bool, &str) {
    if let Some((phrase, rest)) = text.strip_prefix('"').and_then(|inner| inner.split_once('"')) {
        return (phrase, true, rest);
    }
    let (word, rest) = text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()));
    (word, false, rest)
}

fn split_comparison(text: &str) -> Option<(Comparison, &str)> {
    let (path, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && !"_.-@".contains(c))?);
    let rest = rest.trim_start();
    let operator = OPERATORS.into_iter().find(|operator| rest.starts_with(operator))?;
    let (value, is_quoted, rest) = split_word(rest[operator.len()..].trim_start());
    let comparison = Comparison { path: path.to_owned(), operator, value: value.to_owned(), is_quoted };
    let is_valid = !path.is_empty() && is_name(&comparison.name()) && (is_quoted || !value.is_empty());
    is_valid.then_some((comparison, rest))
}

/// The first term of a text that is not empty, and the text behind it.
fn split_term(text: &str) -> (Term, &str) {
    if let Some((comparison, rest)) = split_comparison(text) {
        return (
            Term { text: text[..text.len() - rest.len()].to_owned(), comparison: Some(comparison) },
            rest,
        );
    }
    let (word, _, rest) = split_word(text);
    (Term { text: word.to_owned(), comparison: None }, rest)
}

impl Comparison {
    /// What `| json` calls the path.
    fn name(&self) -> String {
        self.path.replace(['.', '-', '@'], "_")
    }

    fn is_in(&self, sample: &FieldSample) -> bool {
        let name = self.name();
        is_reserved(name.as_bytes()) || sample.fields.contains_key(&name)
    }

    /// The field of that name, or else the one that was probably meant. A colon is too common in prose for a guess.
    fn field(&self, sample: &FieldSample) -> Option<String> {
        let name = self.name();
        if self.is_in(sample) {
            return Some(name);
        }
        let names = || sample.fields.keys().map(String::as_str).filter(|_| self.operator != ":");
        let end = format!("_{}", name.to_lowercase());
        let nested =
            names().filter(|other| other.to_lowercase().ends_with(&end)).min_by_key(|other| other.len());
        nested.or_else(|| nearest(&name, names())).map(str::to_owned)
    }
}

impl Comparisons {
    fn all(&self) -> impl Iterator<Item = &Comparison> {
        self.0.iter().filter_map(|term| term.comparison.as_ref())
    }

    /// A text that events with a compared field have, if the sample lacks that field.
    #[must_use]
    pub fn missing_name(&self, sample: &FieldSample) -> Option<&str> {
        self.all().find(|it| it.operator != ":" && !it.is_in(sample))?.path.rsplit('.').next()
    }

    /// Names the stages that compare the fields. None if the sample has no such field, or if the text would have matched just as well.
    ///
    /// The dashboard makes a link of what follows "search for".
    #[must_use]
    pub fn warning(&self, sample: &FieldSample) -> Option<String> {
        let (mut words, mut parsers, mut tests) = (Vec::new(), BTreeSet::new(), Vec::new());
        let (mut unknown, mut differs, mut terms) = (None, false, &self.0[..]);
        while let [term, rest @ ..] = terms {
            terms = rest;
            let Some((comparison, name)) =
                term.comparison.as_ref().and_then(|it| Some((it, it.field(sample)?)))
            else {
                words.push(format!("|= {}", quote(&term.text)));
                continue;
            };
            let Comparison { path, operator, value, is_quoted } = comparison;
            let field = sample.fields.get(&name);
            let has_value = |value: &str| field.is_some_and(|field| field.values.contains(value));
            // The words behind a value belong to it if an event has them there.
            let with_words = |count: usize| {
                rest[..count].iter().fold(value.clone(), |value, term| format!("{value} {}", term.text))
            };
            let count = (1..=rest.len()).rev().find(|count| has_value(&with_words(*count))).unwrap_or(0);
            let value = with_words(count);
            terms = &rest[count..];
            let parser =
                field.filter(|it| !it.is_label && !it.is_metadata).and_then(|it| it.parsers.first().copied());
            parsers.extend(parser);
            unknown = unknown.or((!comparison.is_in(sample)).then_some(path));
            differs |= parser != Some("logfmt") || *operator != "=" || *is_quoted || has_value(&value);
            tests.push(match *operator {
                "=" | "==" | ":" => format!("| {name}={}", quote(&value)),
                "!=" => format!("| {name}!={}", quote(&value)),
                _ => format!("| {name}{operator}{value}"),
            });
        }
        let parsers = parsers.into_iter().map(|parser| format!("| {parser}"));
        let stages = Vec::from_iter(words.into_iter().chain(parsers).chain(tests)).join(" ");
        let guess =
            unknown.map_or_else(String::new, |path| format!(", and no sampled event has the field {path}"));
        ((differs || unknown.is_some()) && LogQuery::parse(&format!("{{}} {stages}")).is_ok()).then(|| {
            format!("the text was searched for literally{guess}; to filter by field, search for {stages}")
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::query::{Event, ignoring_case};

    const JSON: &str = r#"{"verb":"delete","user":{"name":"Ann Lee"},"responseStatus":{"code":403}}"#;
    const LOGFMT: &str = r#"level="info" status=500"#;

    fn event(line: &str) -> Event<'_> {
        Event { stream: "audit", seq: 0, sender: &[], line: line.as_bytes() }
    }

    /// The stages that are advised for these texts, each of which was a line filter.
    fn advised(texts: &[&str], line: &str, ignores_case: bool) -> Option<String> {
        let typed =
            format!("{{}} {}", String::from_iter(texts.iter().map(|text| format!("|= {} ", quote(text)))));
        let query =
            LogQuery::parse(&if ignores_case { ignoring_case(&typed).unwrap() } else { typed }).unwrap();
        let mut sample = FieldSample::new(&LogQuery::parse("{}").unwrap());
        sample.add([event(line)].into_iter());
        Some(
            query
                .comparisons()?
                .warning(&sample)?
                .split_once("; to filter by field, search for ")?
                .1
                .to_owned(),
        )
    }

    #[test]
    fn the_advised_stages_find_the_event_whether_the_text_is_one_phrase_or_words() {
        for (text, line, stages) in [
            ("verb=delete", JSON, r#"| json | verb="delete""#),
            (r#"verb="delete""#, JSON, r#"| json | verb="delete""#),
            ("verb: delete", JSON, r#"| json | verb="delete""#),
            ("vreb!=get", JSON, r#"| json | verb!="get""#),
            ("responseStatus.code >= 400", JSON, "| json | responseStatus_code>=400"),
            ("code>400 Lee", JSON, r#"|= "Lee" | json | responseStatus_code>400"#),
            ("user.name=Ann Lee stream=audit", JSON, r#"| json | user_name="Ann Lee" | stream="audit""#),
            ("status>=400", LOGFMT, "| logfmt | status>=400"),
            ("level=info", LOGFMT, r#"| logfmt | level="info""#),
        ] {
            for texts in [vec![text], text.split(' ').collect()] {
                for ignores_case in [false, true] {
                    assert_eq!(advised(&texts, line, ignores_case).as_deref(), Some(stages), "{texts:?}");
                }
            }
            let query = LogQuery::parse(&format!("{{}} {stages}")).unwrap();
            assert_eq!(query.matcher().matches(&event(line)), Ok(true), "{stages}");
        }
    }

    #[test]
    fn other_text_gets_no_advice() {
        for text in ["delete", "verb=", "error: timeout", "https://example.com/?q=1", "verb>many", "zzz=1"] {
            assert_eq!(advised(&[text], JSON, false), None, "{text}");
        }
        assert_eq!(advised(&["status=404"], LOGFMT, false), None);
    }

    proptest! {
        #[test]
        fn any_text_gets_valid_stages_or_none(text in r#"(verb|code|é|[=<>!:" \\.|}1])+"#) {
            if let Some(stages) = advised(&[&text], JSON, false) {
                let query = format!("{{}} {stages}");
                prop_assert!(LogQuery::parse(&query).is_ok() && stages.starts_with('|'));
            }
        }
    }
}
