//! Random events with few keys, so that names collide in every way that a query can see.

use std::cell::Cell;

use base::wire::escape::write_event_text;

/// A small generator, so that a case is one number.
pub struct Dice(Cell<u64>);

impl Dice {
    pub const fn new(seed: u64) -> Self {
        Self(Cell::new(seed))
    }

    pub fn below(&self, end: usize) -> usize {
        self.0.set(self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
        let mixed = (self.0.get() ^ self.0.get() >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb) >> 32) as usize % end
    }

    pub fn pick<T: Copy>(&self, items: &[T]) -> T {
        items[self.below(items.len())]
    }
}

pub const KEYS: [&str; 24] = [
    "a",
    "a",
    "a",
    "b",
    "b",
    "a_b",
    "a.b",
    r"a\u005fb",
    "1",
    "",
    "é",
    "k7",
    "k70",
    "app",
    "level",
    "stream",
    "at",
    "log",
    "log",
    "line",
    "time",
    "labels",
    "metadata",
    "resourceLogs",
];

pub const SCALARS: [&str; 17] = [
    r#""x""#,
    r#""x""#,
    r#""y""#,
    r#""x y""#,
    r#""\u0078""#,
    r#""say \"x\", \\y""#,
    r#""a\/b""#,
    r#""""#,
    r#""2020-03-01T09:00:00Z""#,
    r#""2020-03-01T11:00:00Z""#,
    "7",
    "70",
    "-1.5e3",
    "null",
    "true",
    r#"["x",{"a":7}]"#,
    "{}",
];

pub fn quoted(text: &str) -> String {
    let mut out = Vec::new();
    write_event_text(&mut out, text.as_bytes());
    format!("\"{}\"", String::from_utf8(out).unwrap())
}

/// `form` draws the keys, and `values` what they have.
pub fn object(form: &Dice, values: &Dice, depth: usize) -> String {
    let space = form.pick(&["", "", "", "", " ", "\t"]);
    let member = |_| {
        let (key, kind) = (form.pick(&KEYS), form.below(if depth < 3 { 10 } else { 6 }));
        let value = match kind {
            0..6 => values.pick(&SCALARS).to_owned(),
            6 => object(form, values, depth + 1),
            7 => object(form, values, depth + 1).replacen(
                '{',
                &format!(r#"{{"pad":"{}","#, "p".repeat(900 >> depth)),
                1,
            ),
            _ => quoted(&(object(form, values, depth + 1) + form.pick(&["", "", "\n", " "]))),
        };
        format!("\"{key}\"{}:{space}{value}", form.pick(&["", "", "", " "]))
    };
    let members = Vec::from_iter((0..1 + form.below(4)).map(member));
    format!("{{{}{}}}", members.join(&format!(",{space}")), form.pick(&["", "", "", " "]))
}

fn event(form: &Dice, values: &Dice) -> String {
    let line = || match form.below(4) {
        0 => format!("a={} level=warn", values.below(3)),
        _ => object(form, values, 1),
    };
    match form.below(12) {
        0..3 => {
            let (hour, app) = (values.pick(&["09", "11"]), values.pick(&["x", "y"]));
            let labels = format!(r#"{{"{}":"{app}"}}"#, form.pick(&["app", "app", "a", "stream"]));
            let metadata = match form.below(3) {
                0 => format!(r#","metadata":{{"id":"{}","{}":"{app}"}}"#, values.below(99), form.pick(&KEYS)),
                _ => String::new(),
            };
            // With another member it is no push, and must not become one.
            let other = form.pick(&["", "", "", r#","k70":1"#]);
            let time = format!("2020-03-01T{hour}:00:00.00000000{}Z", values.below(9));
            format!(r#"{{"time":"{time}","labels":{labels},"line":{}{metadata}{other}}}"#, quoted(&line()))
        }
        3 => {
            let pair =
                |key| format!(r#"[{{"key":"{key}","value":{{"stringValue":{}}}}}]"#, values.pick(&SCALARS));
            let record =
                format!(r#"{{"body":{{"stringValue":{}}},"attributes":{}}}"#, quoted(&line()), pair("a.b"));
            let resource = format!(r#"{{"attributes":{}}}"#, pair("service.name"));
            let (before, after) = (form.pick(&["", "", r#""k70":1,"#]), form.pick(&["", r#","b":7"#]));
            format!(
                r#"{{{before}"resourceLogs":[{{"resource":{resource},"scopeLogs":[{{"logRecords":[{record}]}}]}}]{after}}}"#
            )
        }
        4 => format!(
            r#"{{"log":{},"stream":"stdout","b":{}}}"#,
            quoted(&(line() + "\n")),
            values.pick(&SCALARS)
        ),
        _ => {
            form.pick(&["", "", "", " "]).to_owned()
                + &object(form, values, 0)
                + form.pick(&["", "", "", "\r"])
        }
    }
}

/// The events of a block: a few forms or very many, with many values and some flaws.
pub fn draw(seed: u64) -> Vec<Vec<u8>> {
    block(seed, 500, event)
}

/// As [`draw`], for any kind of `event`. A block of very many forms has `rows_max`.
pub fn block(seed: u64, rows_max: usize, event: fn(&Dice, &Dice) -> String) -> Vec<Vec<u8>> {
    let dice = Dice::new(seed);
    let (forms, rows) = if dice.below(5) == 0 {
        (30 + dice.below(60), rows_max)
    } else {
        (1 + dice.below(4), 1 + dice.below(30))
    };
    let forms = Vec::from_iter((0..forms).map(|_| dice.below(1 << 30) as u64));
    let row = |_| {
        let mut event = event(&Dice::new(dice.pick(&forms)), &dice).into_bytes();
        match (dice.below(40), dice.below(event.len())) {
            (0, at) => event.truncate(at),
            (1, at) => event[at] = dice.pick(b"\"\\{}[],: x\n\xff"),
            (2, _) => event.clear(),
            _ => {}
        }
        event
    };
    (0..rows).map(row).collect()
}
