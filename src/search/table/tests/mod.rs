//! The codec: any events come back, and any bytes are read or refused. `answers` has what queries make of tables.
//!
//! `PROPTEST_CASES` makes a run longer.

mod answers;
mod events;

use proptest::{collection::vec, prelude::*, sample::Index};

use super::{Kind, Table, codes, cut::Cut, encode, write::store};

const HEAD: &[u8] = b"times";

fn block_of(events: &[Vec<u8>]) -> Vec<u8> {
    let lengths =
        [0, 8].into_iter().flat_map(|shift| events.iter().map(move |event| (event.len() >> shift) as u8));
    HEAD.iter().copied().chain(lengths).chain(events.concat()).collect()
}

/// Frames stay plain, so that a changed byte can be any field.
fn stored(events: &[Vec<u8>]) -> Option<Vec<u8>> {
    encode(HEAD, events.iter().map(Vec::as_slice), |frame| Some(frame.to_vec()))
}

fn open<'a>(stored: &'a [u8], events: &[Vec<u8>]) -> Option<Table<'a>> {
    Table::open(stored, block_of(events).len(), |frame, bytes| (frame.len() == bytes).then(|| frame.to_vec()))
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
    fn a_changed_table_is_refused_or_gives_the_same_answers(seed: u64, edits in vec((any::<Index>(), 0..4, any::<u8>()), 1..4)) {
        let events = events::draw(seed);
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
    let (mut tables, mut kinds) = (0, [[0; 4]; 2]);
    for events in (0..200).map(events::draw) {
        let Some(stored) = stored(&events) else { continue };
        tables += 1;
        for column in &open(&stored, &events).unwrap().columns {
            kinds[usize::from(column.is_pushed)][column.kind as usize] += 1;
        }
    }
    assert!(tables > 180 && kinds.as_flattened().iter().all(|count| *count > 5), "{tables} {kinds:?}");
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
    let edits: [(&str, &str, Edit); 6] = [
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
        let mut cut = Cut::of(events.iter().map(Vec::as_slice)).unwrap();
        assert_eq!(cut.columns.last().unwrap().kind, Kind::Close);
        edit(&mut cut);
        let stored = store(HEAD, &cut, &mut |frame| Some(frame.to_vec())).unwrap();
        let table = open(&stored, &events).unwrap();
        assert!(table.decode() == Some(block_of(&events)) && !table.is_sound(), "{name}");
    }
}

#[test]
fn a_table_never_decodes_to_more_than_its_declared_size() {
    let events = vec![format!(r#"{{"a":"{}"}}"#, "x".repeat(9_000)).into_bytes(); 50];
    let stored = stored(&events).unwrap();
    let declaring = |bytes| Table::open(&stored, bytes, |frame, _| Some(frame.to_vec()));
    assert!(declaring(4_000).is_none() && declaring(super::BLOCK_BYTES_MAX + 1).is_none());
    assert!(declaring(20_000).unwrap().decode().is_none());
}
