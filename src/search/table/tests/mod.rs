//! The codec: any events come back, and any bytes are read or refused. `answers` has what queries make of tables, and `counts`
//! what they add up by columns.
//!
//! `PROPTEST_CASES` makes a run longer.

mod answers;
mod counts;
mod events;
mod records;
mod rows;

use proptest::{collection::vec, prelude::*, sample::Index};

use super::{Kind, Scratch, Table, codes, cut::Cut, encode, is_wide, write::store};

const HEAD: &[u8] = b"times";

fn block_of(events: &[Vec<u8>]) -> Vec<u8> {
    let lengths =
        [0, 8].into_iter().flat_map(|shift| events.iter().map(move |event| (event.len() >> shift) as u8));
    HEAD.iter().copied().chain(lengths).chain(events.concat()).collect()
}

/// Frames stay plain, so that a changed byte can be any field.
fn stored(events: &[Vec<u8>]) -> Option<Vec<u8>> {
    stored_as(events, true)
}

fn stored_as(events: &[Vec<u8>], cuts_records: bool) -> Option<Vec<u8>> {
    encode(HEAD, events.iter().map(Vec::as_slice), cuts_records, |frame| Some(frame.to_vec()))
}

fn draw(seed: u64, is_of_records: bool) -> Vec<Vec<u8>> {
    if is_of_records { records::draw(seed) } else { events::draw(seed) }
}

fn open<'a>(stored: &'a [u8], events: &[Vec<u8>]) -> Option<Table<'a>> {
    open_as(stored, block_of(events).len())
}

fn open_as(stored: &[u8], block_bytes: usize) -> Option<Table<'_>> {
    let scratch = Box::leak(Box::<Scratch>::default());
    Table::open(stored, block_bytes, |frame, bytes| (frame.len() == bytes).then(|| frame.to_vec()), scratch)
}

fn lines(text: &str) -> Vec<Vec<u8>> {
    text.lines().map(Vec::from).collect()
}

#[track_caller]
fn assert_comes_back(events: &[Vec<u8>]) {
    if let Some(stored) = stored(events) {
        let table = open(&stored, events).unwrap();
        assert!(table.decode() == Some(block_of(events)) && table.is_sound());
    }
}

proptest! {
    #[test]
    fn json_comes_back(seed: u64) {
        assert_comes_back(&events::draw(seed));
    }

    #[test]
    fn records_come_back(seed: u64) {
        assert_comes_back(&records::draw(seed));
    }

    /// 0.1.6 refuses the other kinds.
    #[test]
    fn a_table_with_uncut_records_has_only_the_first_four_kinds(seed: u64) {
        let events = records::draw(seed);
        if let Some(stored) = stored_as(&events, false) {
            let table = open(&stored, &events).unwrap();
            prop_assert!(table.columns.iter().all(|column| Kind::ALL[..4].contains(&column.kind)));
            prop_assert!(table.decode() == Some(block_of(&events)) && table.is_sound());
        }
    }

    #[test]
    fn any_events_come_back(events in vec(vec(prop::sample::select(&b"{{}}\"\"\"\\\\::,, a1n\0"[..]), 0..14), 0..14)) {
        assert_comes_back(&events);
    }

    #[test]
    fn codes_come_back(draws in vec((0..4, any::<Index>()), 0..600), kinds in 1..4) {
        let (mut all, mut values) = (Vec::<u16>::new(), 0);
        for (kind, index) in draws {
            let code = match (kind % kinds, all.last()) {
                (0, Some(_)) => index.index(values + 1),
                (1, Some(last)) => (*last).into(),
                _ => values,
            };
            all.push(code as u16);
            values = values.max(code + 1);
        }
        let (guess, packed) = codes::pack(&all, values);
        prop_assert_eq!(codes::unpack(&packed, guess, all.len(), values), Some(all));
    }

    /// Whoever can write the file can mend its checksum, but not the block's hash.
    #[test]
    fn a_changed_table_is_refused_or_gives_the_same_answers(seed: u64, is_of_records: bool, edits in vec((any::<Index>(), 0..4, any::<u8>()), 1..4)) {
        let events = draw(seed, is_of_records);
        let Some(mut stored) = stored(&events) else { return Ok(()) };
        for (at, kind, byte) in edits {
            // The start has the most fields.
            let at = at.index(stored.len().min(if byte % 2 == 0 { 200 } else { usize::MAX }));
            match kind {
                0 => stored[at] = byte,
                1 => stored[at] ^= 1 << (byte % 8),
                2 => stored.insert(at, byte),
                _ => drop(stored.remove(at)),
            }
        }
        if let Some(table) = open(&stored, &events) {
            let (block, is_sound) = (table.decode(), table.is_sound());
            let verdict = answers::compare(&table, &events, seed);
            prop_assert!(verdict.is_ok() || !is_sound || block != Some(block_of(&events)), "{verdict:?}");
        }
    }
}

#[test]
fn most_drawn_blocks_are_tables_with_every_kind_of_column() {
    let (mut tables, mut wide, mut kinds) = (0, 0, [[0; 6]; 2]);
    for events in (0..200).map(events::draw) {
        let Some(stored) = stored(&events) else { continue };
        (tables, wide) = (tables + 1, wide + usize::from(is_wide(&stored)));
        for column in &open(&stored, &events).unwrap().columns {
            kinds[usize::from(column.is_pushed)][column.kind as usize] += 1;
        }
    }
    // A push has no lists of OpenTelemetry.
    assert!(
        tables > 180 && kinds[0].iter().chain(&kinds[1][..4]).all(|count| *count > 5),
        "{tables} {kinds:?}"
    );
    assert!(wide > 20, "{wide}");
}

/// Seven optional fields, or 45 services with keys of their own, used to give no table.
#[test]
fn a_count_by_a_shared_field_reads_few_events_however_varied_they_are() {
    let dice = events::Dice::new(1);
    let with_optional = |fields: usize| {
        let present = (0..fields).filter(|_| dice.below(2) == 0);
        String::from_iter(present.map(|field| format!(r#","k{field}":{}"#, dice.below(99))))
    };
    let of_service = |services: usize| {
        let service = dice.below(services);
        String::from_iter((0..6).map(|key| format!(r#","s{service}_{key}":{}"#, dice.below(99))))
    };
    type Members<'a> = &'a dyn Fn(usize) -> String;
    let kinds: [(Members<'_>, &[usize]); 2] =
        [(&with_optional, &[0, 5, 7, 9, 12, 30]), (&of_service, &[1, 30, 45, 100, 300])];
    for (members, variety) in kinds.iter().flat_map(|(members, all)| all.iter().map(move |it| (members, *it)))
    {
        let event = |n| {
            format!(r#"{{"n":{n},"level":"l{}","a":1,"b":2{}}}"#, dice.below(3), members(variety))
                .into_bytes()
        };
        let events = Vec::from_iter((0..2_000).map(event));
        assert_comes_back(&events);
        let stored = stored(&events).unwrap_or_else(|| panic!("no table for {variety}"));
        let groups = answers::groups(
            &open(&stored, &events).unwrap(),
            "sum by (level) (count_over_time({a=``} | json [1h]))",
        );
        assert_eq!(groups, 3, "{variety}");
    }
}

#[test]
fn events_that_find_no_free_column_stay_whole() {
    let event = |n: usize| format!(r#"{{"a":1,"b":2,"c":3,"d":4,"k{n}":5}}"#).into_bytes();
    let events = Vec::from_iter((0..3_000).map(event));
    assert_comes_back(&events);
    assert_eq!(open(&stored(&events).unwrap(), &events).unwrap().columns[1].rows, 960);
}

#[test]
fn text_and_keys_that_never_repeat_are_no_table_but_removed_events_are() {
    let is_table = |event: &dyn Fn(usize) -> String| {
        stored(&Vec::from_iter((0..300).map(|n| event(n).into()))).is_some()
    };
    assert!(is_table(&|n| format!(r#"{{"n":{n}}}"#)));
    assert!(is_table(&|n| if n > 280 { format!(r#"{{"n":{n}}}"#) } else { String::new() }));
    assert!(!is_table(&|n| format!("line {n}")) && !is_table(&|n| format!(r#"{{"k{n}":1}}"#)));
}

/// Each of these decodes to the right bytes.
#[test]
fn a_table_that_is_cut_elsewhere_or_keeps_an_erased_value_is_not_sound() {
    const PUSH: &str = r#"{"time":"2020-03-01T09:00:00.000000000Z","labels":{},"line":"a"}"#;
    type Edit = fn(&mut Cut<'_>);
    let two = "{\"a\":1,\"b\":2}\n{\"a\":3,\"b\":2}\n{\"a\":1,\"b\":2}\n{\"a\":1,\"b\":2}";
    let record = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"attributes":[{"key":"a","value":{"intValue":1}},{"key":"b","value":{"intValue":2}}]}]}]}]}"#;
    let edits: [(&str, &str, Edit); 7] = [
        ("two attributes as one value", record, |cut| {
            let first =
                cut.columns.iter().position(|column| column.prefix.starts_with(br#"{"key""#)).unwrap();
            cut.columns[first].values = vec![br#"1}},{"key":"b","value":{"intValue":2"#];
            cut.columns[first + 1].codes.clear();
            cut.shapes[0].retain(|column| usize::from(*column) != first + 1);
        }),
        ("an unused value", two, |cut| cut.columns[2].values.push(b"\"erased\"")),
        ("two members as one value", two, |cut| {
            cut.columns[2].values = vec![br#"1,"b":2"#, br#"3,"b":2"#];
            cut.columns[3].codes.clear();
            cut.shapes[0].remove(1);
        }),
        ("a member in a prefix", two, |cut| {
            cut.columns[4].prefix = br#","b":2}"#;
            cut.columns[3].codes.clear();
            cut.shapes[0].remove(1);
        }),
        ("a member of another object", r#"{"a":"{\"b\":1}"}"#, |cut| cut.columns[4].parent = 0),
        ("a push as a plain event", PUSH, |cut| cut.columns.iter_mut().for_each(|column| column.parent = 0)),
        ("a plain event as a push", two, |cut| {
            cut.columns[2..].iter_mut().for_each(|column| column.parent = 1)
        }),
    ];
    for (name, text, edit) in edits {
        let events = lines(text);
        let mut cut = Cut::of(events.iter().map(Vec::as_slice), true).unwrap();
        assert_eq!(cut.columns.last().unwrap().kind, Kind::Close);
        edit(&mut cut);
        let stored = store(HEAD, &cut, &mut |frame| Some(frame.to_vec())).unwrap();
        let table = open(&stored, &events).unwrap();
        assert!(table.decode() == Some(block_of(&events)) && !table.is_sound(), "{name}");
        assert!(table.cut_rows(&mut rows::columns(&["a"]), "s", Some).is_none(), "{name}");
    }
}

#[test]
fn a_table_never_decodes_to_more_than_its_declared_size() {
    let events = vec![format!(r#"{{"a":"{}"}}"#, "x".repeat(9_000)).into_bytes(); 50];
    let stored = stored(&events).unwrap();
    let declaring = |bytes| open_as(&stored, bytes);
    assert!(declaring(4_000).is_none() && declaring(super::BLOCK_BYTES_MAX + 1).is_none());
    assert!(declaring(20_000).unwrap().decode().is_none());
}
