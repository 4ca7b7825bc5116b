//! The literals that every matching line has. Piece filters and the prefilter skip what lacks them.
//!
//! A field's value always stands in the stored or the decoded line, with no word character on either side: JSON and
//! logfmt put quotes, `=`, white space or punctuation there. The exception is U+FFFD, which may stand for other bytes.
//! What a path finds in JSON within a string stands there in the same way once inner escapes are decoded.
//! A capture of `pattern` or `regexp` may be any part of the line, and what a template makes may be in no line.

use regex_syntax::hir::{Class, Hir, HirKind};

use super::{
    LabelSet, View,
    fields::{DETECTED_LEVEL, Path, SEVERITY_NUMBER},
    label_set::{SERVICE_NAME, UNKNOWN_SERVICE},
    log::{Expected, Format, LabelFilter, LogQuery, Needle, Stage, TextTest, is_reserved},
    pattern::Extent,
};

/// How many strings a part of a pattern is expanded to.
const STRINGS_MAX: usize = 16;
/// The largest class that is expanded.
const CLASS_CHARS_MAX: usize = 4;

/// What every matching line has, in its stored bytes or with JSON escapes decoded, up to ASCII case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Any line may match.
    Nothing,
    /// These bytes, anywhere, perhaps only once inner escapes are decoded.
    Text(Vec<u8>),
    /// These bytes, whose first and last word do not go on in the line.
    Value(Vec<u8>),
    /// As [`Needs::Value`], for a value of JSON that may be within a string, and so have inner escapes.
    InnerValue(Vec<u8>),
    /// Each of two or more.
    All(Vec<Needs>),
    /// One of two or more.
    Any(Vec<Needs>),
    /// These needs, which a pushed entry may meet only once its escapes are decoded twice.
    InPushedLine(Box<Needs>),
    /// These needs, which any event may meet only within a string, and once that string's own escapes are decoded.
    InLineField(Box<Needs>),
}

impl Needs {
    /// What every pushed entry has.
    pub(crate) fn pushed() -> Self {
        Self::All(["time", "labels", "line"].map(|name| Self::Value(name.into())).into())
    }

    /// What every OpenTelemetry event has.
    #[must_use]
    pub fn otlp() -> Self {
        Self::Value(b"resourceLogs".to_vec())
    }
}

/// [`Needs`], with what the prefilter has to know about case.
#[derive(Clone, Debug)]
pub(super) enum Required {
    Nothing,
    Literal(Literal),
    All(Vec<Required>),
    Any(Vec<Required>),
}

#[derive(Clone, Debug)]
pub(super) struct Literal {
    pub bytes: Vec<u8>,
    pub ignores_case: bool,
    is_value: bool,
    /// Whether a value may be of JSON within a string.
    may_be_inner: bool,
}

impl LogQuery {
    /// What every matching line has.
    #[must_use]
    pub fn needs(&self) -> Needs {
        let of_stages = match self.required().into_needs() {
            Needs::Nothing => Needs::Nothing,
            needs if self.line_settings().is_some() => Needs::InLineField(Box::new(needs)),
            needs if self.view == View::Line => Needs::InPushedLine(Box::new(needs)),
            needs => needs,
        };
        let of_selector = match self.required_by_selector().into_needs() {
            // Filters before version 4 cannot rule out such a selector by their label sets.
            Needs::Nothing if self.selector.has_otlp_labels() && self.selector.rules_out_plain_events() => {
                LabelSet::needs()
            }
            needs => needs,
        };
        match (of_selector, of_stages) {
            (Needs::Nothing, needs) | (needs, Needs::Nothing) => needs,
            (of_selector, of_stages) => Needs::All(vec![of_selector, of_stages]),
        }
    }

    pub(super) fn required_by_selector(&self) -> Required {
        Required::all(self.selector.tests().map(|(name, test)| Required::of_test(name, test)))
    }

    pub(super) fn required(&self) -> Required {
        let lines = self.line_filters.iter().filter(|filter| !filter.is_negated).map(|filter| {
            Required::any(filter.any_of.iter().map(|needle| match needle {
                Needle::Text(finder, _) => Required::literal(finder.needle(), false, Extent::Part),
                Needle::Pattern(pattern) => pattern.required(),
                Needle::Address(_) => Required::Nothing,
            }))
        });
        let (mut has_captures, mut enters_strings) = (false, false);
        let is_of_line =
            |stage: &&Stage| !stage.changes_line() && !matches!(stage, Stage::Set(..) | Stage::Rename { .. });
        let labels = self.stages.iter().take_while(is_of_line).map(|stage| {
            has_captures |= matches!(stage, Stage::Extract(Format::Shape(_) | Format::Groups(_)));
            enters_strings |= matches!(stage, Stage::Extract(Format::JsonPaths { paths, .. }) if paths.iter().any(Path::may_enter_string));
            match stage {
                Stage::Filter(filter) if has_captures => Required::of_filter(filter).anywhere(),
                Stage::Filter(filter) if enters_strings => Required::of_filter(filter).also_inner(),
                Stage::Filter(filter) => Required::of_filter(filter),
                _ => Required::Nothing,
            }
        });
        Required::all(lines.chain(labels))
    }
}

impl Required {
    fn literal(bytes: &[u8], ignores_case: bool, extent: Extent) -> Self {
        if bytes.is_empty() {
            return Self::Nothing;
        }
        let is_value = extent == Extent::Whole;
        Self::Literal(Literal { bytes: bytes.to_vec(), ignores_case, is_value, may_be_inner: false })
    }

    /// For text that is compared after invalid bytes became U+FFFD.
    fn lossy(text: &str, ignores_case: bool, extent: Extent) -> Self {
        let extent = if text.contains(char::REPLACEMENT_CHARACTER) { Extent::Part } else { extent };
        let parts = text.split(char::REPLACEMENT_CHARACTER);
        Self::all(parts.map(|part| Self::literal(part.as_bytes(), ignores_case, extent)))
    }

    fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut parts: Vec<_> = parts.into_iter().filter(|part| !matches!(part, Self::Nothing)).collect();
        if parts.len() > 1 { Self::All(parts) } else { parts.pop().unwrap_or(Self::Nothing) }
    }

    fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut parts: Vec<_> = parts.into_iter().collect();
        if parts.iter().any(|part| matches!(part, Self::Nothing)) {
            return Self::Nothing;
        }
        if parts.len() > 1 { Self::Any(parts) } else { parts.pop().unwrap_or(Self::Nothing) }
    }

    /// The same literals, also within words.
    fn anywhere(self) -> Self {
        match self {
            Self::Nothing => self,
            Self::Literal(literal) => Self::Literal(Literal { is_value: false, ..literal }),
            Self::All(parts) => Self::all(parts.into_iter().map(Self::anywhere)),
            Self::Any(parts) => Self::any(parts.into_iter().map(Self::anywhere)),
        }
    }

    /// The same literals, also as values of JSON within a string.
    fn also_inner(self) -> Self {
        match self {
            Self::Nothing => self,
            Self::Literal(literal) => Self::Literal(Literal { may_be_inner: true, ..literal }),
            Self::All(parts) => Self::all(parts.into_iter().map(Self::also_inner)),
            Self::Any(parts) => Self::any(parts.into_iter().map(Self::also_inner)),
        }
    }

    /// Whether a text in lower case has the literals, in any case.
    fn may_be_in(&self, text: &str) -> bool {
        match self {
            Self::Nothing => true,
            Self::Literal(Literal { bytes, is_value: true, .. }) => {
                bytes.eq_ignore_ascii_case(text.as_bytes())
            }
            Self::Literal(literal) => {
                text.contains(&*String::from_utf8_lossy(&literal.bytes.to_ascii_lowercase()))
            }
            Self::All(parts) => parts.iter().all(|part| part.may_be_in(text)),
            Self::Any(parts) => parts.iter().any(|part| part.may_be_in(text)),
        }
    }

    /// The parts of the literals between JSON's punctuation. A line that is made of an OTLP map has its own, and a table cuts there.
    pub fn between_punctuation(self) -> Self {
        match self {
            Self::Nothing => self,
            Self::Literal(Literal { bytes, ignores_case, .. }) => {
                let parts = bytes.split(|byte| br#"{}[]:,""#.contains(byte));
                Self::all(parts.map(|part| Self::literal(part.trim_ascii(), ignores_case, Extent::Part)))
            }
            Self::All(parts) => Self::all(parts.into_iter().map(Self::between_punctuation)),
            Self::Any(parts) => Self::any(parts.into_iter().map(Self::between_punctuation)),
        }
    }

    fn of_test(name: &str, test: &TextTest) -> Self {
        let required = match &test.expected {
            _ if test.is_negated || is_reserved(name.as_bytes()) => Self::Nothing,
            Expected::Text(text) => Self::lossy(text, false, Extent::Whole),
            Expected::Pattern(pattern) => pattern.required(),
            Expected::Address(_) => Self::Nothing,
        };
        // A derived value may stand nowhere in the event.
        match name {
            DETECTED_LEVEL | SEVERITY_NUMBER => Self::Nothing,
            SERVICE_NAME if required.may_be_in(UNKNOWN_SERVICE) => Self::Nothing,
            _ => required,
        }
    }

    fn of_filter(filter: &LabelFilter) -> Self {
        match filter {
            LabelFilter::Text(name, test) => Self::of_test(name, test),
            LabelFilter::And(parts) => Self::all(parts.iter().map(Self::of_filter)),
            LabelFilter::Or(parts) => Self::any(parts.iter().map(Self::of_filter)),
            LabelFilter::Number(..) => Self::Nothing,
        }
    }

    pub fn of_pattern(tree: &Hir, extent: Extent) -> Self {
        if let Some(strings) = Strings::of(tree) {
            return strings.required(extent);
        }
        match tree.kind() {
            HirKind::Capture(group) => Self::of_pattern(&group.sub, extent),
            HirKind::Repetition(repeated) if repeated.min > 0 => {
                Self::of_pattern(&repeated.sub, Extent::Part)
            }
            HirKind::Alternation(parts) => Self::any(parts.iter().map(|part| Self::of_pattern(part, extent))),
            HirKind::Concat(parts) => Self::of_sequence(parts),
            _ => Self::Nothing,
        }
    }

    /// Joins neighbours into runs for as long as a run has few strings.
    fn of_sequence(parts: &[Hir]) -> Self {
        let (mut required, mut run) = (Vec::new(), Strings::one(""));
        for part in parts {
            match Strings::of(part) {
                Some(next) if run.append(&next) => {}
                Some(next) => required.push(std::mem::replace(&mut run, next).required(Extent::Part)),
                None => {
                    required.push(std::mem::replace(&mut run, Strings::one("")).required(Extent::Part));
                    required.push(Self::of_pattern(part, Extent::Part));
                }
            }
        }
        required.push(run.required(Extent::Part));
        Self::all(required)
    }

    /// The first few alternatives that are whole values.
    pub fn whole_values(&self) -> Vec<String> {
        match self {
            Self::Literal(Literal { bytes, is_value: true, ignores_case: false, .. }) => {
                vec![String::from_utf8_lossy(bytes).into_owned()]
            }
            Self::Any(parts) => parts.iter().flat_map(Self::whole_values).take(STRINGS_MAX).collect(),
            _ => Vec::new(),
        }
    }

    pub fn literal_bytes(&self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Literal(literal) => literal.bytes.len(),
            Self::All(parts) | Self::Any(parts) => parts.iter().map(Self::literal_bytes).sum(),
        }
    }

    fn into_needs(self) -> Needs {
        match self {
            Self::Nothing => Needs::Nothing,
            Self::Literal(Literal { bytes, is_value: true, may_be_inner: true, .. }) => {
                Needs::InnerValue(bytes)
            }
            Self::Literal(Literal { bytes, is_value: true, .. }) => Needs::Value(bytes),
            Self::Literal(Literal { bytes, .. }) => Needs::Text(bytes),
            Self::All(parts) => Needs::All(parts.into_iter().map(Self::into_needs).collect()),
            Self::Any(parts) => Needs::Any(parts.into_iter().map(Self::into_needs).collect()),
        }
    }
}

/// All strings that a part of a pattern can match.
struct Strings {
    all: Vec<String>,
    /// An ASCII letter stands for both its cases. U+212A and U+017F, which `(?i)k` and `(?i)s` match, are spelled out.
    ignores_case: bool,
}

impl Strings {
    fn one(text: &str) -> Self {
        Self { all: vec![text.to_owned()], ignores_case: false }
    }

    /// None if there are too many.
    fn of(tree: &Hir) -> Option<Self> {
        match tree.kind() {
            HirKind::Empty | HirKind::Look(_) => Some(Self::one("")),
            HirKind::Literal(literal) => str::from_utf8(&literal.0).ok().map(Self::one),
            HirKind::Class(Class::Unicode(class)) => {
                let members = class.iter().flat_map(|range| range.start()..=range.end());
                Self::of_class(&members.take(CLASS_CHARS_MAX + 1).collect::<Vec<_>>())
            }
            HirKind::Capture(group) => Self::of(&group.sub),
            HirKind::Repetition(repeated) if repeated.max == Some(1) => {
                Self::of(&repeated.sub)?.or(Self::one(""))
            }
            HirKind::Concat(parts) => parts
                .iter()
                .try_fold(Self::one(""), |mut run, part| run.append(&Self::of(part)?).then_some(run)),
            HirKind::Alternation(parts) => {
                let (first, others) = parts.split_first()?;
                others.iter().try_fold(Self::of(first)?, |strings, part| strings.or(Self::of(part)?))
            }
            HirKind::Class(Class::Bytes(_)) | HirKind::Repetition(_) => None,
        }
    }

    fn of_class(members: &[char]) -> Option<Self> {
        let is_twin =
            |member: &char| member.is_ascii_uppercase() && members.contains(&member.to_ascii_lowercase());
        (1..=CLASS_CHARS_MAX).contains(&members.len()).then(|| Self {
            all: members.iter().filter(|member| !is_twin(member)).map(char::to_string).collect(),
            ignores_case: members.iter().any(is_twin),
        })
    }

    fn or(mut self, other: Self) -> Option<Self> {
        self.all.extend(other.all);
        self.ignores_case |= other.ignores_case;
        (self.all.len() <= STRINGS_MAX).then_some(self)
    }

    /// Changes nothing and returns false if there would be too many.
    fn append(&mut self, next: &Self) -> bool {
        match next.all.as_slice() {
            [only] => self.all.iter_mut().for_each(|head| head.push_str(only)),
            tails if self.all.len() * tails.len() > STRINGS_MAX => return false,
            tails => {
                let joined =
                    self.all.iter().flat_map(|head| tails.iter().map(move |tail| format!("{head}{tail}")));
                self.all = joined.collect();
            }
        }
        self.ignores_case |= next.ignores_case;
        true
    }

    fn required(&self, extent: Extent) -> Required {
        Required::any(self.all.iter().map(|text| Required::lossy(text, self.ignores_case, extent)))
    }
}
