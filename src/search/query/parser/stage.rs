//! The rules for the stages that follow `|`.

use types::error::Result;

use super::{
    Parser,
    lexer::Kind,
    log::{TEXT_OPERATORS, utf8},
};
use crate::query::{
    fields::{EXTRACTED, PATHS_MAX, Path, Shape},
    log::{Format, Stage, is_reserved},
    pattern::Extent,
    template::Template,
};

/// Each parser holds the fields of a line once more.
const PARSERS_MAX: usize = 8;

const STAGES: &str = "json, logfmt, pattern, regexp, unpack, decolorize, line_format, label_format, drop, keep or a label filter";

fn unreserved(name: String) -> String {
    if is_reserved(name.as_bytes()) { name + EXTRACTED } else { name }
}

impl Parser<'_> {
    /// Adds what follows `|`.
    pub(super) fn add_stage(&mut self, stages: &mut Vec<Stage>) -> Result<()> {
        if !self.is_label_filter() && self.eat("label_format") {
            stages.extend(self.separated(",", Self::assignment)?);
        } else {
            stages.push(self.stage()?);
        }
        if stages.iter().filter(|stage| matches!(stage, Stage::Extract(_) | Stage::Unpack)).count()
            > PARSERS_MAX
        {
            return Err(self.error(format_args!(
                "a query can have at most {PARSERS_MAX} parsers, such as json and logfmt"
            )));
        }
        Ok(())
    }

    fn assignment(&mut self) -> Result<Stage> {
        let new = unreserved(self.label()?);
        self.expect("=")?;
        Ok(if self.is_parameter() {
            Stage::Rename { new, old: self.label()? }
        } else {
            Stage::Set(new, self.template()?)
        })
    }

    fn template(&mut self) -> Result<Template> {
        self.string(|text| Template::parse(utf8(text)?))
    }

    /// A field may be named like a stage, so an operator after the name makes a filter; except that
    /// in `| json != "a"` the operator begins a line filter.
    fn stage(&mut self) -> Result<Stage> {
        let has_line_filter =
            self.is_any(&["json", "logfmt", "unpack", "decolorize"]) && self.ahead(1).text.starts_with('!');
        if self.is_label_filter() && !has_line_filter {
            self.label_filter().map(Stage::Filter)
        } else if self.eat("json") {
            self.json().map(Stage::Extract)
        } else if self.eat("logfmt") {
            if self.is("-") || self.is_parameter() {
                return Err(
                    self.error("flags and parameters of logfmt are not supported: use | logfmt | keep a, b")
                );
            }
            Ok(Stage::Extract(Format::Logfmt))
        } else if self.eat("drop") {
            self.separated(",", Self::label_alone).map(Stage::Drop)
        } else if self.eat("keep") {
            self.separated(",", Self::label_alone).map(Stage::Keep)
        } else if self.eat("pattern") {
            let shape = self
                .string(|text| Shape::parse(utf8(text)?).map_err(|why| format!("invalid pattern: {why}")))?;
            Ok(Stage::Extract(Format::Shape(shape)))
        } else if self.eat("regexp") {
            let pattern = self.pattern(Extent::Groups)?;
            if pattern.group_names().next().is_none() {
                return Err(self.error("regexp needs a named group, such as (?P<status>[0-9]+)"));
            }
            Ok(Stage::Extract(Format::Groups(pattern)))
        } else if self.eat("unpack") {
            Ok(Stage::Unpack)
        } else if self.eat("decolorize") {
            Ok(Stage::Decolorize)
        } else if self.eat("line_format") {
            self.template().map(Stage::LineFormat)
        } else if self.is_any(&["stats", "count", "summarize", "timechart"]) && self.ahead(1).text != "." {
            Err(self.error(format_args!(
                "{} is not a LogQL stage: to count, write sum by (FIELD) (count_over_time({{stream=\"NAME\"}} | json [1h]))",
                self.shown()
            )))
        } else if self.is_any(&["head", "tail", "limit"])
            && matches!(self.ahead(1).kind, Kind::Number | Kind::End)
            || self.is_any(&["head", "tail"]) && self.ahead(1).text == "-"
        {
            Err(self.error(format_args!(
                "{} is not a LogQL stage: set the number of events with --limit, or with limit= in a request",
                self.shown()
            )))
        } else if self.is("distinct") {
            Err(self.error(format_args!("`distinct` is not supported: expected {STAGES}")))
        } else if self.peek().kind == Kind::Name || self.is("@") {
            self.label_filter().map(Stage::Filter)
        } else {
            Err(self.expected(STAGES))
        }
    }

    fn is_parameter(&self) -> bool {
        self.peek().kind == Kind::Name
    }

    fn label_alone(&mut self) -> Result<String> {
        let name = self.label()?;
        if self.is_any(&TEXT_OPERATORS) {
            return Err(self.error("conditions in drop and keep are not supported: list only names"));
        }
        Ok(name)
    }

    fn json(&mut self) -> Result<Format> {
        if !self.is_parameter() {
            return Ok(Format::Json);
        }
        let parameters = self.separated(",", |parser| {
            let name = parser.label()?;
            let path = |text: &[u8]| {
                Path::parse(utf8(text)?).ok_or_else(|| format!("invalid path: {}", Path::SYNTAX))
            };
            let path = if parser.eat("=") {
                parser.string(path)?
            } else {
                path(name.as_bytes()).map_err(|message| parser.error(message))?
            };
            Ok((unreserved(name), path))
        })?;
        if parameters.len() > PATHS_MAX {
            return Err(self.error(format_args!("a json stage can have at most {PATHS_MAX} paths")));
        }
        let (names, paths) = parameters.into_iter().unzip();
        Ok(Format::JsonPaths { names, paths })
    }
}
