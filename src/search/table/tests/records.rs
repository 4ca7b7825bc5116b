//! Random OpenTelemetry events, also odd ones, whose attributes, labels and bodies share few names.

use super::events::{Dice, KEYS, SCALARS, block, object, quoted};

const ATTRIBUTES: [&str; 14] = [
    "a",
    "a",
    "b",
    "a.b",
    "body",
    "body.a",
    "at",
    "service.name",
    "k8s.pod.name",
    "k8s.job.name",
    "container.name",
    "event.name",
    "severity.text",
    "scope.name",
];

const TIMES: [&str; 4] = [r#""1583053200000000007""#, r#""1583060400000000000""#, r#""0""#, "null"];

/// `form` draws the keys and their order, and `values` what they have.
struct Draw<'a> {
    form: &'a Dice,
    values: &'a Dice,
    space: &'static str,
}

impl Draw<'_> {
    fn join(&self, [opener, closer]: [char; 2], items: impl Iterator<Item = String>) -> String {
        let space = self.space;
        format!("{opener}{space}{}{space}{closer}", Vec::from_iter(items).join(&format!("{space},{space}")))
    }

    /// Mostly has these members. At times one is missing, comes twice or is null, or their order is another.
    fn object(&self, keys: &[&str], value: impl Fn(&str) -> String) -> String {
        let mut keys = keys.to_vec();
        match (self.form.below(40), self.form.below(keys.len())) {
            (0, at) => keys.truncate(at),
            (1, at) => keys.push(keys[at]),
            (2, at) => keys.rotate_left(at),
            _ => {}
        }
        let member = |key: &str| {
            let value = if self.form.below(80) == 0 { "null".to_owned() } else { value(key) };
            let key = match self.form.below(60) {
                0 => key.replace(char::is_uppercase, "_"),
                1 => key.replacen('e', r"\u0065", 1),
                2..5 => key.replace("Logs", "_logs").replace("Value", "_value").replace("Text", "_text"),
                _ => key.to_owned(),
            };
            format!(r#""{key}"{0}:{0}{value}"#, self.space)
        };
        self.join(['{', '}'], keys.into_iter().map(member))
    }

    /// Mostly has one element.
    fn list(&self, element: impl Fn() -> String) -> String {
        let count = match self.form.below(30) {
            0 => 0,
            1..3 => 2,
            _ => 1,
        };
        self.join(['[', ']'], (0..count).map(|_| element()))
    }

    fn pairs(&self, depth: usize) -> String {
        let member = |key: &str| match key {
            "key" if self.form.below(4) == 0 => format!(r#""{}""#, self.form.pick(&KEYS)),
            "key" => format!(r#""{}""#, self.form.pick(&ATTRIBUTES)),
            _ => self.value(self.form.pick(&[0, 0, 0, 0, 1, 2, 3, 4]), depth),
        };
        self.join(['[', ']'], (0..self.form.below(5)).map(|_| self.object(&["key", "value"], member)))
    }

    fn value(&self, kind: usize, depth: usize) -> String {
        let Self { form, values, .. } = *self;
        let element = |_| self.value(0, depth);
        match kind {
            1 => self.object(&["intValue"], |_| format!(r#""{}""#, values.pick(&["7", "70"]))),
            2 if depth < 2 => {
                self.object(&["kvlistValue"], |_| self.object(&["values"], |_| self.pairs(depth + 1)))
            }
            3 => self.object(&["arrayValue"], |_| {
                self.object(&["values"], |_| self.join(['[', ']'], (0..2).map(element)))
            }),
            4 => self.object(&["stringValue"], |_| {
                quoted(&(object(form, values, 1) + form.pick(&["", "", "\n"])))
            }),
            _ => self.object(&["stringValue"], |_| values.pick(&SCALARS).to_owned()),
        }
    }

    fn member(&self, key: &str) -> String {
        const RECORD: [&str; 8] = [
            "timeUnixNano",
            "observedTimeUnixNano",
            "severityNumber",
            "severityText",
            "body",
            "attributes",
            "spanId",
            "eventName",
        ];
        let object = |keys: &[&str]| self.object(keys, |key| self.member(key));
        match key {
            "resourceLogs" => self.list(|| object(&["resource", "schemaUrl", "scopeLogs"])),
            "resource" => object(&["attributes", "droppedAttributesCount"]),
            "scopeLogs" => self.list(|| object(&["scope", "logRecords"])),
            "scope" => object(&["name", "attributes"]),
            "logRecords" => self.list(|| object(&RECORD)),
            "attributes" => self.pairs(0),
            "body" => self.value(self.form.pick(&[4, 4, 4, 2, 2, 0, 3]), 0),
            "timeUnixNano" | "observedTimeUnixNano" => self.values.pick(&TIMES).to_owned(),
            "severityNumber" => self.values.pick(&["0", "7", r#""SEVERITY_NUMBER_WARN""#]).to_owned(),
            _ => self.values.pick(&SCALARS).to_owned(),
        }
    }
}

fn event(form: &Dice, values: &Dice) -> String {
    let draw = Draw { form, values, space: form.pick(&["", "", "", "", " ", "\t"]) };
    let before = if form.below(12) == 0 { " " } else { "" };
    let after = form.pick(&["", "", "", r#","b":7"#, r#","body":"{\"a\":7}""#]);
    format!(r#"{before}{{"resourceLogs":{}{after}}}"#, draw.member("resourceLogs"))
}

/// The events of a block.
pub fn draw(seed: u64) -> Vec<Vec<u8>> {
    block(seed, 150, event)
}
