//! The events of a file of JSON or text. Beyond what the splitter does for a request, this splits OTLP, joins the parts of a
//! container's lines, and looks for what an import would store badly.

use std::sync::LazyLock;

use base::wire::text::Declared;
use input::events::{
    otlp,
    split::{Options, Splitter},
};
use regex::bytes::Regex;
use store::state::batch::Draft;
use types::{
    VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use super::{
    batch_shape::Batch,
    continued::{Continued, RawTraces},
    decoder::{EVENT_KEY, Findings, Rules},
    inseparable,
    parts::Parts,
    xml::outline::Outline,
};

/// So many events at the start of an input are tested for being batches. The first pages of an export may be empty.
const TESTED_EVENTS: usize = 8;

/// Each record repeats its resource, so a request of OTLP expands.
const EXPANDED_BYTES_MAX: usize = 8 * VALUE_BYTES_MAX;

/// journald writes a message with colours or other control characters as an array of bytes.
static BYTE_ARRAY: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"(?-u)"MESSAGE" ?: ?\[\s*\d"#).ok());

pub(super) struct Events {
    splitter: Splitter,
    /// None where the rules leave the parts of a line apart.
    parts: Option<Parts>,
    taken: Taken,
}

/// What the splitter has given so far.
#[derive(Default)]
struct Taken {
    rules: Rules,
    count: usize,
    /// How many more events are tested for being batches.
    tests_left: usize,
    batch: Option<Batch>,
    /// What the first event is if no other follows.
    batch_if_only: Option<Batch>,
    /// None once the input is known to be JSON, or a flag says how to read it.
    continued: Option<Continued>,
    /// Takes its place unless the events of text outnumber the JSON objects.
    raw_traces: Option<RawTraces>,
    /// Of an input that begins as XML does.
    outline: Option<Outline>,
    has_otlp: bool,
    has_split: bool,
    has_broken_otlp: bool,
    has_byte_array: bool,
    warnings: Vec<String>,
}

impl Events {
    pub(super) fn new(mut options: Options, rules: Rules, encoding: Declared) -> Self {
        let is_told = rules == Rules::KeepWhole || options.envelope.is_some() || options.multiline.is_some();
        let (tests_left, continued) =
            if is_told { (0, None) } else { (TESTED_EVENTS, Some(Continued::default())) };
        let raw_traces = (!is_told).then(RawTraces::default);
        let taken = Taken { rules, tests_left, continued, raw_traces, ..Taken::default() };
        let parts = (rules == Rules::Current).then(Parts::default);
        if parts.is_some() {
            options.goes_on = Some(inseparable::goes_on);
        }
        Self { splitter: Splitter::with_options(options).in_encoding(encoding), parts, taken }
    }

    pub(super) fn push(&mut self, piece: &[u8], draft: &mut Draft) -> Result<()> {
        self.splitter.push(piece, &mut taking(&mut self.parts, &mut self.taken, draft))
    }

    pub(super) fn flush(&mut self, draft: &mut Draft) -> Result<()> {
        self.splitter.flush(&mut taking(&mut self.parts, &mut self.taken, draft))
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.splitter.held_bytes()
    }

    /// Takes what has been found since the last call.
    pub(super) fn findings(&mut self, is_end: bool) -> Findings {
        let Self { splitter, parts, taken } = self;
        let xml = taken.outline.as_mut().and_then(|outline| outline.doubt(is_end));
        if xml.is_some() {
            (taken.outline, taken.continued, taken.raw_traces) = (None, None, None);
            (taken.batch, taken.tests_left) = (None, 0);
        }
        if taken.batch.is_some() || taken.has_otlp || taken.rules == Rules::KeepWhole {
            splitter.mute_envelopes();
        }
        let objects = taken.raw_traces.as_ref().map_or(0, |traces| traces.objects);
        let text = taken.continued.as_ref().filter(|continued| objects == 0 || continued.events() > objects);
        let multiline_flags = text.and_then(Continued::flags);
        let cut = match text {
            Some(continued) => continued.doubt(),
            None => taken.raw_traces.as_ref().filter(|_| !splitter.has_elements()).and_then(RawTraces::doubt),
        };
        let cut = xml.or(cut);
        if cut.is_some() {
            (taken.continued, taken.raw_traces) = (None, None);
        }
        if cut.is_some() || taken.rules == Rules::KeepWhole {
            splitter.mute_stack_traces();
        }
        Findings {
            multiline_flags,
            form: if taken.has_split {
                "the log records of OTLP requests".to_owned()
            } else {
                splitter.form()
            },
            warnings: splitter.take_warnings().into_iter().chain(taken.warnings.drain(..)).collect(),
            doubt: taken.batch.take().map(|batch| batch.doubt(splitter.has_elements())).or(cut),
            differs_in_0_1_4: taken.has_split,
            differs_in_0_1_6: splitter.has_overruled() || parts.as_ref().is_some_and(Parts::has_parts),
            ..Findings::default()
        }
    }

    pub(super) fn pause(mut self, draft: &mut Draft) -> Result<Findings> {
        let is_waiting = self.splitter.pause(&mut taking(&mut self.parts, &mut self.taken, draft))?;
        match is_waiting || self.parts.as_ref().is_some_and(Parts::is_open) {
            true => Ok(Findings { is_waiting: true, ..self.findings(true) }),
            false => self.finish(draft),
        }
    }

    pub(super) fn finish(mut self, draft: &mut Draft) -> Result<Findings> {
        self.splitter.end(&mut taking(&mut self.parts, &mut self.taken, draft))?;
        if let Some(parts) = &mut self.parts {
            parts.end(&mut |event, is_json| self.taken.add(event, is_json, draft))?;
            let warning = "a line of the container lacks its last part, and is stored as far as it goes";
            self.taken.warnings.extend(parts.has_unfinished.then(|| warning.to_owned()));
        }
        if self.taken.count == 1 && !self.splitter.has_elements() {
            self.taken.batch = self.taken.batch.take().or(self.taken.batch_if_only.take());
        }
        Ok(self.findings(true))
    }
}

/// Takes the events of the splitter.
fn taking(
    parts: &mut Option<Parts>,
    taken: &mut Taken,
    draft: &mut Draft,
) -> impl FnMut(&[u8], bool) -> Result<()> {
    move |event, is_json| match parts {
        Some(parts) => parts.add(event, is_json, &mut |event, is_json| taken.add(event, is_json, draft)),
        None => taken.add(event, is_json, draft),
    }
}

impl Taken {
    fn add(&mut self, event: &[u8], is_json: bool, draft: &mut Draft) -> Result<()> {
        self.count += 1;
        // Broken JSON has a warning of its own.
        if self.count == 1
            && (is_json || event.trim_ascii_start().starts_with(b"{") || event.trim_ascii() == b"[")
        {
            self.continued = None;
        }
        if self.count == 1 && self.continued.is_some() {
            self.outline = Outline::of(event);
        }
        self.outline.iter_mut().for_each(|outline| outline.add(event));
        self.raw_traces.iter_mut().for_each(|traces| traces.add(event, is_json));
        self.continued.iter_mut().for_each(|continued| continued.add(event));
        let members = event.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
        if members.starts_with(br#""resourceLogs""#) || members.starts_with(br#""resource_logs""#) {
            self.has_otlp = true;
            if self.rules.is_splitting() && self.split_otlp(event, draft)? {
                return Ok(());
            }
        } else if self.tests_left > 0 {
            self.batch = Batch::of(event);
            self.batch_if_only =
                (self.count == 1 && self.batch.is_none()).then(|| Batch::of_only(event)).flatten();
            self.tests_left = if self.batch.is_some() { 0 } else { self.tests_left - 1 };
        }
        if !self.has_byte_array && BYTE_ARRAY.as_ref().is_some_and(|array| array.is_match(members)) {
            self.has_byte_array = true;
            self.warnings.push(format!(
                "event {} has its MESSAGE as an array of bytes, as journald writes text with colours. A search or an erasure by \
                 text does not find such events: export them with journalctl -o short-iso-precise --all instead",
                self.count
            ));
        }
        draft.put(EVENT_KEY, event)
    }

    /// False, with nothing added, if the request is not valid.
    fn split_otlp(&mut self, request: &[u8], draft: &mut Draft) -> Result<bool> {
        let (mut is_same, mut bytes) = (false, 0);
        let is_valid = otlp::split_json(request, &mut |event, _| {
            (is_same, bytes) = (event == request, bytes + event.len());
            if bytes > EXPANDED_BYTES_MAX {
                let why = format!(
                    "the records of one OTLP request take over {EXPANDED_BYTES_MAX} bytes: use --keep-whole"
                );
                return Err(Error::new(Code::TooLarge, why));
            }
            draft.put(EVENT_KEY, event)
        })?;
        self.has_split |= is_valid && !is_same;
        if !is_valid && !std::mem::replace(&mut self.has_broken_otlp, true) {
            self.warnings
                .push(format!("request {} is not valid OTLP JSON, and is stored as it is", self.count));
        }
        Ok(is_valid)
    }
}
