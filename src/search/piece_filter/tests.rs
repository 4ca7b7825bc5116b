use std::ops::Range;

use bytes::Bytes;
use proptest::{collection::vec, prelude::*, sample::Index};

use super::{
    pieces::{drain_pieces, fold, piece_of},
    *,
};
use crate::query::{Needs, SettingsTable, unescape_line};

const DIGEST: [u8; 32] = [7; 32];
const FIRST: Seq = Seq(1_000);

/// The file of keyless events in blocks of this many.
fn file_of(lines: &[Vec<u8>], block_events: usize) -> Bytes {
    let mut builder = Builder::new(FIRST);
    for (at, block) in lines.chunks(block_events).enumerate() {
        builder.add_block((at * block_events) as u32, block.iter().map(Vec::as_slice));
    }
    builder.finish(&DIGEST).into()
}

/// `None` where a search would scan.
fn look_up(file: &Bytes, needs: &Needs) -> Option<Candidates> {
    let head = Head::decode(file, &DIGEST)?;
    let page = |number| {
        let Range { start, end } = head.page_range(number);
        let page = file.get(start as usize..end as usize)?;
        head.is_page(number, page).then(|| file.slice_ref(page))
    };
    Some(Plan::new(needs)?.candidates(&head, page))
}

fn passes(file: &Bytes, needs: &Needs, ordinal: usize) -> bool {
    look_up(file, needs).is_none_or(|found| found.keyless.iter().any(|span| span.contains(&(ordinal as u32))))
}

fn id(number: usize) -> String {
    blake3::hash(&(number as u64).to_le_bytes()).to_hex()[..32].to_owned()
}

fn events_with_ids(count: usize) -> Vec<Vec<u8>> {
    (0..count)
        .map(|n| format!(r#"{{"verb":"get","path":"\/api\/v1","id":"{}"}}"#, id(n)).into_bytes())
        .collect()
}

/// Long words, separators, escapes and any bytes.
fn line() -> impl Strategy<Value = Vec<u8>> {
    let part = prop_oneof![
        "[a-cA-C0-9_.é]{1,90}".prop_map(String::into_bytes),
        r#"[ "=/-]|\\[/n"\\]|\\u00[4-7e][0-9a]|\\ud83d\\ude00|\\"#.prop_map(String::into_bytes),
        vec(any::<u8>(), 1..4),
    ];
    vec(part, 0..12).prop_map(|parts| parts.concat())
}

proptest! {
    #[test]
    fn pieces_are_the_words_cut_at_every_eighth_byte(text in vec(line(), 0..4).prop_map(|lines| lines.concat())) {
        let folded: Vec<u8> = text.iter().copied().map(fold).collect();
        let expected: Vec<u64> = folded.split(|byte| *byte == 0).flat_map(|word| word.chunks(8)).map(piece_of).collect();
        let mut found = Vec::new();
        drain_pieces(&mut text.clone(), |piece| found.push(piece));
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn a_block_has_the_pieces_of_its_lines_in_the_order_in_which_they_first_come(
        fields in vec(line(), 1..8), picks in vec(vec(any::<Index>(), 0..8), 0..12), start in vec(any::<Index>(), 0..3),
    ) {
        let join = |picks: &Vec<Index>| start.iter().chain(picks).map(|pick| &pick.get(&fields)[..]).collect::<Vec<_>>().join(&b',');
        let lines: Vec<_> = picks.iter().map(join).collect();
        let (mut expected, mut decoded) = (Vec::new(), Vec::new());
        for line in &lines {
            unescape_line(line, &mut decoded);
            let mut twice = vec![0];
            escapes::push_needlessly_escaped_words(line, &mut twice);
            drain_pieces(&mut [&line[..], &twice, &decoded].concat(), |piece| expected.push(piece));
        }
        let mut found = BlockPieces::of(lines.iter().map(Vec::as_slice)).pieces;
        for pieces in [&mut found, &mut expected] {
            let mut seen = std::collections::BTreeSet::new();
            pieces.retain(|piece| seen.insert(*piece));
        }
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn any_substring_passes_raw_or_decoded_and_in_any_case(
        lines in vec(line(), 1..6), which: Index, cuts in vec(any::<(Index, Index)>(), 20),
    ) {
        let (file, at, mut decoded) = (file_of(&lines, 2), which.index(lines.len()), Vec::new());
        unescape_line(&lines[at], &mut decoded);
        for (text, (from, to)) in [&lines[at], &decoded].into_iter().cycle().zip(cuts) {
            let rest = &text[from.index(text.len() + 1)..];
            let part = Needs::Text(rest[..to.index(rest.len() + 1)].to_ascii_uppercase());
            prop_assert!(passes(&file, &part, at), "{part:?}");
            let absent = Needs::Value(id(0).into_bytes());
            let either = Needs::All(vec![Needs::Nothing, Needs::Any(vec![absent, part])]);
            prop_assert!(passes(&file, &either, at), "{either:?}");
        }
    }

    #[test]
    fn any_decoded_value_passes(value in "[a-cA-C0-9_. /\"\\\\\n\té😀-]{0,40}", escaped: u64) {
        let spell = |(at, c): (usize, char)| match escaped >> at & 1 == 1 || c < ' ' || "\"\\".contains(c) {
            true => c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
            false => c.to_string(),
        };
        let spelled: String = value.chars().enumerate().map(spell).collect();
        let file = file_of(&[format!(r#"{{"field":"{spelled}"}}"#).into_bytes()], 1);
        prop_assert!(passes(&file, &Needs::Value(value.into_bytes()), 0));
    }

    #[test]
    fn a_damaged_file_is_noticed_and_loses_no_match(at: Index, flip in 1u8.., cut: Index) {
        let whole = file_of(&events_with_ids(20), 5);
        let mut flipped = whole.to_vec();
        flipped[at.index(whole.len())] ^= flip;
        for file in [flipped.into(), whole.slice(..cut.index(whole.len()))] {
            prop_assert!(Head::decode(&file, &DIGEST).is_none_or(|head| !head.is_whole(&file)));
            prop_assert!(passes(&file, &Needs::Value(id(3).into_bytes()), 3));
        }
    }

    #[test]
    fn any_head_with_a_right_hash_is_read_or_refused(changes in vec((8usize..96, any::<u8>()), 1..4)) {
        let mut file = file_of(&events_with_ids(20), 5).to_vec();
        changes.into_iter().for_each(|(at, byte)| file[at] = byte);
        if let Some(end) = Head::bytes_of(&file).filter(|end| *end <= file.len()) {
            let hash = blake3::hash(&file[..end - 16]);
            file[end - 16..end].copy_from_slice(&hash.as_bytes()[..16]);
        }
        let found = look_up(&file.into(), &Needs::Value(id(3).into_bytes())).unwrap_or_default();
        prop_assert!(found.keyless.iter().all(|span| span.start <= span.end));
    }
}

#[test]
fn whole_blocks_give_the_file_that_single_events_give() {
    let lines = events_with_ids(12_000);
    for block_events in [7, 1_500, 1_560, 3_100, 3_300, 5_000] {
        let mut builder = Builder::new(FIRST);
        for (first, block) in (0..).step_by(block_events).zip(lines.chunks(block_events)) {
            builder.add_one_by_one(first, block.iter().map(Vec::as_slice));
        }
        assert!(builder.finish(&DIGEST) == file_of(&lines, block_events), "{block_events} events a block");
    }
}

#[test]
fn an_id_leaves_one_span_of_whole_blocks() {
    let file = file_of(&events_with_ids(8_000), 500);
    for number in (0..8_000).step_by(397) {
        let found = look_up(&file, &Needs::Value(id(number).into_bytes())).unwrap();
        let first = number as u32 / 2_000 * 2_000;
        assert_eq!((found.keyless.len(), &found.keyless[0]), (1, &(first..first + 2_000)));
        assert!(passes(&file, &Needs::Text(id(number)[3..].into()), number));
    }
    assert_eq!(look_up(&file, &Needs::Text(id(8_000).into_bytes())), Some(Candidates::default()));
    let everywhere = look_up(&file, &Needs::Value(b"/api/v1".into())).unwrap().keyless;
    assert_eq!((everywhere.len(), &everywhere[0]), (1, &(0..8_000)));
    assert!(Head::decode(&file, &[8; 32]).is_none(), "the file of another segment");
}

#[test]
fn a_block_of_too_many_pieces_is_split_and_a_small_segment_has_a_small_file() {
    let spans = |file: &Bytes| Head::decode(file, &DIGEST).unwrap().spans();
    assert_eq!(spans(&file_of(&events_with_ids(8_000), 8_000)), 3);
    let outline_bytes = 2 * size_of::<u32>() + super::Outline::default().encode().len();
    assert!(file_of(&events_with_ids(20), 20).len() < 256 + outline_bytes);
    assert_eq!(spans(&file_of(&[], 1)), 0);
}

#[test]
fn huge_events_lose_no_match_and_leave_their_neighbours_out() {
    let overfull: String = (0..20_000).map(id).collect();
    let mut builder = Builder::new(FIRST);
    for (number, line) in
        [(0, &b"before"[..]), (2, overfull.as_bytes()), (4, &vec![b'x'; 5 << 20]), (6, b"after")]
    {
        builder.add_keyed(FIRST.plus(number), line);
    }
    let file = Bytes::from(builder.finish(&DIGEST));
    let found = look_up(&file, &Needs::Text(id(19_999).into_bytes())).unwrap();
    assert_eq!(found.keyed, [FIRST.plus(2)..FIRST.plus(3), FIRST.plus(4)..FIRST.plus(5)]);
    assert!(file.len() < 40 << 10);
}

#[test]
fn short_fragments_and_open_alternatives_have_no_plan() {
    let text = |text: &str| Needs::Text(text.into());
    for needs in [text(""), text("fourteen_bytes"), text("a-b"), Needs::Any(vec![text(" ann "), text("bo")])]
    {
        assert_eq!(Plan::new(&needs), None, "{needs:?}");
    }
    assert!(Plan::new(&text("fifteen___bytes")).is_some());
}

/// Archives keep these files, and a changed rule would lose matches in them: raise `VERSION` instead of changing the hash.
#[test]
fn version_1_is_as_it_was_released() {
    let mut lines = events_with_ids(4_000);
    lines.push(br#"Jos\u00e9 \ud83d\ude00 \ud83d a\nb\tc\\ u0041 \x \"q\" \u12 A_b.c-d"#.to_vec());
    assert_eq!(&blake3::hash(&as_version_1(&file_of(&lines, 500))).to_hex()[..16], "57922206c3d8bb07");
}

/// The same pages, behind a head without an outline.
fn as_version_1(file: &[u8]) -> Bytes {
    let (outline_bytes, end) =
        (u32::from_le_bytes(file[64..68].try_into().unwrap()) as usize, Head::bytes_of(file).unwrap());
    let head = [&file[..8], &[1, 0, 0, 0], &file[12..64], &file[72 + outline_bytes..end - 32]].concat();
    [&head, &blake3::hash(&head).as_bytes()[..16], &file[end..]].concat().into()
}

/// The same pages, behind a head that has this outline.
fn as_version_2(file: &[u8], outline: &[u8]) -> Bytes {
    let (old, end) = (as_version_1(file), Head::bytes_of(&as_version_1(file)).unwrap());
    let size = (outline.len() as u32).to_le_bytes();
    let head = [&old[..8], &[2, 0, 0, 0], &old[12..64], &size, outline, &old[64..end - 16]].concat();
    [&head, &blake3::hash(&head).as_bytes()[..16], &old[end..]].concat().into()
}

#[test]
fn version_2_keeps_its_pages_and_labels_and_is_not_asked_for_times() {
    use outline_v2::{OutlineV2, Rule, RuleTimes, Stream, Zone};

    let times = vec![RuleTimes { rule: 0, own_ns: Some(1..2), has_unreadable: false }];
    let outline = OutlineV2 {
        streams: vec![Stream { name: "a".into(), sets: vec![br#""app":"x""#.into()], is_complete: true }],
        has_all_streams: true,
        rules: vec![Rule { pattern: "a".into(), time_field: Some("t".into()), time_zone: None }],
        zones: vec![Zone { positions: 0..20, arrival_ns: 5..6, times }],
    };
    let outline = rkyv::to_bytes::<rkyv::rancor::Failure>(&outline).unwrap();
    let file = as_version_2(&file_of(&events_with_ids(20), 5), &outline);
    let (head, now) = (Head::decode(&file, &DIGEST).unwrap(), settings(r#"{"a":{"time_field":"t"}}"#));
    assert!(head.is_whole(&file) && !head.has_columns() && head.columns_range().is_empty());
    assert!(passes(&file, &Needs::Value(id(3).into_bytes()), 3));
    assert!(!passes(&file, &Needs::Value(id(20).into_bytes()), 3));
    let outline = head.outline().unwrap();
    assert!(outline.may_have_labels("a") && !outline.may_have_labels("b"));
    assert_eq!(outline.zones(["a"].into_iter(), &now, &(0..9)), None);
    assert!(!outline.is_current_for("a", &now) && outline.is_current_for("b", &now));
}

fn pushed(app: &str, line: &str) -> Vec<u8> {
    format!(
        r#"{{"time":"2026-01-02T03:04:05.000000006Z","labels":{{"app":"{app}"}},"line":{}}}"#,
        serde_json::json!(line)
    )
    .into()
}

#[test]
fn a_pushed_line_is_decoded_twice_and_version_1_does_not_judge_it() {
    let needs = |value: &str| Needs::InPushedLine(Needs::Value(value.into()).into());
    let (file, plain) =
        (file_of(&[pushed("a", r#"{"user":"Jos\u00e9"}"#)], 1), file_of(&events_with_ids(1), 1));
    assert!(passes(&file, &needs("José"), 0) && !passes(&file, &needs("Zoë"), 0));
    assert!(
        passes(&as_version_1(&file), &needs("Zoë"), 0) && !passes(&as_version_1(&plain), &needs("Zoë"), 0)
    );
}

#[test]
fn a_line_field_is_found_in_any_spelling_and_earlier_versions_do_not_judge_it() {
    let needs = |value: &str| Needs::InLineField(Needs::Value(value.into()).into());
    let line = r#"{"a":"Jos\u00e9","b":"\u0061nn\nbob"}"#;
    let file = file_of(&[serde_json::json!({ "log": line }).to_string().into()], 1);
    assert!(passes(&file, &needs("José"), 0) && passes(&file, &needs("ann\nbob"), 0));
    assert!(!passes(&file, &needs("Zoë"), 0) && !passes(&file, &needs("carl"), 0));
    for earlier in [as_version_1(&file), as_version_2(&file, &[])] {
        assert!(passes(&earlier, &needs("carl"), 0));
    }
}

fn settings(json: &str) -> SettingsTable {
    serde_json::from_str(json).unwrap()
}

/// The outline that a file has. Each event arrives at second 5.
fn outline_of(settings: SettingsTable, events: &[(&str, Vec<u8>)]) -> Outline {
    let (mut outliner, mut builder) = (Outliner::new(settings.into()), Builder::new(FIRST));
    for (seq, (stream, value)) in (0..).zip(events) {
        let key = format!("{stream}/{seq:016x}");
        outliner.add(Outlined::of(types::Op::Put, Seq(seq), 5_000, key.as_bytes(), value).as_slice());
    }
    builder.outline = outliner.finish();
    Head::decode(&builder.finish(&DIGEST), &DIGEST).unwrap().outline().unwrap()
}

#[test]
fn an_outline_tells_only_the_times_that_it_was_made_for() {
    let then = settings(r#"{"a*":{"time_field":"t"},"ab":{}}"#);
    let outline = outline_of(
        then.clone(),
        &[
            ("a", br#"{"t":"1970-01-01T00:01:40Z"}"#.into()),
            ("a", b"none".into()),
            ("ab", br#"{"t":"1970-01-01T00:03:20Z"}"#.into()),
        ],
    );
    let zones = |stream, now: &SettingsTable, second: i64| {
        outline
            .zones([stream].into_iter(), now, &(second * 1_000_000_000..(second + 1) * 1_000_000_000))
            .map(|zones| zones.len())
    };
    assert_eq!([5, 50, 100, 200].map(|second| zones("a", &then, second)), [1, 0, 1, 0].map(Some));
    assert_eq!([5, 100].map(|second| zones("ab", &then, second)), [1, 0].map(Some));
    assert_eq!(zones("ab", &settings(r#"{"a*":{"time_field":"t"}}"#), 200), None);
    assert_eq!(zones("a", &settings(r#"{"a":{"time_field":"t","time_zone":"UTC"}}"#), 50), None);
}

#[test]
fn an_outline_is_current_only_under_the_same_settings_and_rules_for_times() {
    let then = settings(r#"{"a":{"time_field":"t","columns":["u"]},"b":{"columns":["u"]}}"#);
    let mut outline = outline_of(then.clone(), &[("a", br#"{"t":1700000000}"#.into()), ("b", b"{}".into())]);
    assert!(outline.is_current_for("a", &then) && outline.is_current_for("b", &then));
    assert_eq!(outline.settings().as_ref(), Some(&then));
    for now in [r#"{"*":{"columns":["v"]}}"#, r#"{"*":{"columns":["u"],"line_field":"log"}}"#] {
        assert!(!outline.is_current_for("a", &settings(now)) && !outline.is_current_for("b", &settings(now)));
    }
    outline.rules[0].time_rules = "1".into();
    outline = outline.without_stale_times();
    assert!(!outline.is_current_for("a", &then) && outline.is_current_for("b", &then));
    assert_eq!((outline.zones(["a"].into_iter(), &then, &(0..9)), outline.settings()), (None, None));
}

#[test]
fn an_unreadable_time_costs_only_its_own_stream() {
    let settings: SettingsTable = serde_json::from_str(r#"{"*":{"time_field":"t"}}"#).unwrap();
    let events = [("clean", br#"{"t":1700000000}"#.to_vec()), ("flawed", br#"{"t":"soon"}"#.to_vec())];
    let outline = outline_of(settings.clone(), &events);
    let zones =
        |stream, since_ns| outline.unreadable([stream].into_iter(), &settings, since_ns).unwrap().len();
    assert_eq!([zones("flawed", 0), zones("flawed", i64::MAX), zones("clean", 0)], [1, 0, 0]);
}

#[test]
fn too_many_label_sets_cost_only_their_own_stream() {
    let mut events: Vec<_> = (0..3_000).map(|n| ("many", pushed(&id(n), ""))).collect();
    events.extend([("few", pushed("a", "")), ("few", b"plain".into()), ("plain", b"plain".into())]);
    let outline = outline_of(SettingsTable::default(), &events);
    let listed: Vec<_> =
        outline.streams.iter().map(|stream| (stream.name.as_str(), stream.is_complete)).collect();
    assert_eq!((listed, outline.has_all_streams), (vec![("few", true), ("many", false)], true));
    assert_eq!(outline.streams[0].sets().count(), 2);
}
