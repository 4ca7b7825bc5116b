use types::error::StoreCause;

use super::*;

const GOAL: Option<u64> = Some(50);
const HOUR: Duration = Duration::from_secs(3_600);

fn report(cleared: Option<u64>, reached: Option<u64>, unfinished: &[[u64; 2]]) -> RetentionReport {
    RetentionReport { cleared, reached, unfinished: unfinished.to_vec(), ..RetentionReport::default() }
}

/// All is well, and the one other member has cleared its files.
fn seen() -> Seen {
    Seen {
        now: Instant::now(),
        is_archive_named: true,
        archive: Archive::Rewritable,
        log_cleared: GOAL,
        knows_demand: true,
        lacks_history: false,
        is_newly_restored: false,
        done: Some(10),
        others: vec![Some(report(GOAL, GOAL, &[]))],
        sabotage: Sabotage::default(),
    }
}

fn beside(other: RetentionReport) -> Seen {
    Seen { others: vec![Some(other)], ..seen() }
}

/// A member that has the segments 1 and 2 to rewrite.
fn member(leads: bool) -> Knowledge {
    let mut known = Knowledge { leads, goal: GOAL, ..Knowledge::default() };
    known.enqueue([1, 2].map(SegmentId));
    known
}

/// A word for a step: `r` rewrites, `u` also uploads, `f` does what is free of locks, `d` deletes.
fn word(step: Step) -> String {
    match step {
        Step::Rewrite { id, uploads } => format!("{}{}", if uploads { 'u' } else { 'r' }, id.0),
        Step::RewriteUnlocked(id) => format!("f{}", id.0),
        Step::Delete { id, .. } => format!("d{}", id.0),
        Step::RecordDone(_) => "done".into(),
        Step::NameArchive => "name".into(),
        Step::CheckEpochs => "epochs".into(),
        Step::SearchArchive => "search".into(),
        Step::DropCopies => "drop".into(),
        Step::EmptyCache => "cache".into(),
        Step::ReadHistory => "history".into(),
        Step::Rest => "rest".into(),
    }
}

/// The steps up to the next rest. The one named `fails` fails, and with `locked ` before its name because of a lock.
fn play(known: &mut Knowledge, seen: &Seen, fails: &str) -> String {
    let error =
        Error::new(Code::Io, "no").of_store(fails.starts_with("locked ").then_some(StoreCause::Locked));
    let fails = fails.trim_start_matches("locked ");
    let (mut seen, mut words) = (seen.clone(), Vec::new());
    loop {
        let step = decide(known, &seen);
        match step {
            Step::Rest => return words.join(" "),
            _ if word(step) == fails => known.note_failure(step, error.clone(), seen.now, HOUR),
            Step::Rewrite { id, uploads } => known.note_rewritten(id, uploads.then_some((2, GOAL))),
            Step::RecordDone(removal) => seen.done = Some(removal),
            Step::NameArchive => seen.is_archive_named = true,
            Step::ReadHistory => seen.lacks_history = false,
            _ => {}
        }
        if word(step) != fails {
            known.note_success(step, &seen);
        }
        words.push(word(step));
        assert!(words.len() < 20, "{words:?}");
    }
}

#[test]
fn what_is_done_next_follows_from_what_is_known() {
    let (all, own) = ("u1 u2 epochs d1 d2 drop done", "u1 u2 drop");
    for (case, leads, seen, fails, steps) in [
        ("a leader", true, seen(), "", all),
        ("a lone node", true, Seen { others: vec![], ..seen() }, "", all),
        ("a follower", false, seen(), "", "r1 r2 drop"),
        ("already done", true, Seen { done: GOAL, ..seen() }, "", "u1 u2 epochs d1 d2 drop"),
        ("a new epoch", true, Seen { done: None, ..seen() }, "", all),
        ("a restore's notice", true, Seen { is_newly_restored: true, ..seen() }, "", own),
        ("an absent member", true, Seen { others: vec![None], ..seen() }, "", own),
        ("a member behind", true, beside(report(Some(10), Some(10), &[])), "", own),
        ("a member of 0.1.2", true, beside(report(GOAL, None, &[])), "", all),
        ("a member's stuck segment", true, beside(report(None, GOAL, &[[1, 2]])), "", "u1 u2 epochs d2 drop"),
        ("a member's log", true, beside(report(None, GOAL, &[])), "", "u1 u2 epochs d1 d2 drop"),
        ("the own log", true, Seen { log_cleared: None, ..seen() }, "", "u1 u2 epochs d1 d2 cache"),
        ("an unread erasure", true, Seen { knows_demand: false, ..seen() }, "", "u1 u2 epochs d1 d2 cache"),
        ("a damaged object", true, seen(), "u1", "u1 u2 epochs d2 cache"),
        ("a locked object", true, seen(), "d1", "u1 u2 epochs d1 d2 drop"),
        ("a fork", true, seen(), "epochs", "u1 u2 epochs drop"),
        ("a former archive", true, seen(), "drop", "u1 u2 epochs d1 d2 drop cache"),
        ("no archive yet", false, Seen { is_archive_named: false, ..seen() }, "name", "name r1 r2 cache"),
        ("a lost request", false, Seen { lacks_history: true, ..seen() }, "history", "r1 r2 drop history"),
    ] {
        assert_eq!(play(&mut member(leads), &seen, fails), steps, "{case}");
    }
}

#[test]
fn a_failed_step_is_named_and_tried_again_later_and_later() {
    let (mut known, mut seen) = (member(true), seen());
    play(&mut known, &seen, "u1");
    assert!(known.trouble().unwrap().starts_with("failed while rewriting segments (1 left): "));
    for (pause_ms, steps) in [(199, ""), (1, "u1"), (399, ""), (1, "u1")] {
        seen.now += Duration::from_millis(pause_ms);
        assert_eq!(play(&mut known, &seen, "u1"), steps);
    }
    seen.now += RETRY_MAX;
    assert_eq!(play(&mut known, &seen, ""), "u1 epochs d1 drop done");
    assert_eq!((known.trouble(), known.work_left()), (None, None));
}

#[test]
fn in_a_write_once_bucket_the_oldest_entry_stands_for_all() {
    for (leads, archive, unfinished, fails, steps) in [
        (true, Archive::Unprobed, [1, 3], "", ""),
        (true, Archive::WriteOnce, [1, 3], "locked u1", "f1 f2 u1"),
        (true, Archive::WriteOnce, [1, 3], "u1", "f1 f2 u1 u2 cache"),
        (false, Archive::WriteOnce, [1, 3], "", "f1 f2"),
        (false, Archive::WriteOnce, [2, 3], "", "f1 f2 r1 cache"),
    ] {
        let seen = Seen { archive, ..beside(report(None, GOAL, &[unfinished])) };
        assert_eq!(play(&mut member(leads), &seen, fails), steps, "{archive:?}");
    }
    let (mut known, mut seen) = (member(true), Seen { archive: Archive::WriteOnce, ..seen() });
    for steps in ["f1 f2 u1", "", "u1", ""] {
        assert_eq!(play(&mut known, &seen, "locked u1"), steps, "once an hour");
        seen.now += HOUR / 2;
    }
    known.note_locked_anew(SegmentId(1), SegmentId(9));
    assert_eq!(play(&mut known, &seen, "locked u1"), "u2 u1 epochs d2 cache");
}

#[test]
fn a_former_leader_deletes_nothing() {
    let mut known = member(true);
    play(&mut known, &Seen { others: vec![None], ..seen() }, "u2");
    known.cease_to_lead();
    assert_eq!((play(&mut known, &seen(), ""), known.trouble()), ("r2 drop".into(), None));
}

#[test]
fn an_edition_ahead_of_the_goal_keeps_the_old_objects() {
    let (mut known, ahead) = (member(true), Some(60));
    known.note_rewritten(SegmentId(1), Some((4, ahead)));
    assert_eq!(play(&mut known, &beside(report(ahead, ahead, &[])), ""), "u2 epochs d2 drop");
}

#[test]
fn a_local_look_does_not_drop_the_work_in_the_archive() {
    let mut known = member(true);
    known.note_rewritten(SegmentId(1), Some((2, GOAL)));
    known.enqueue_locally([1, 2, 3].map(SegmentId));
    assert_eq!(play(&mut known, &seen(), ""), "u1 u2 r3 epochs d1 d2 drop done");
}

#[test]
fn a_report_never_hides_an_unfinished_segment() {
    let (mut known, mut report) =
        (Knowledge { goal: GOAL, cleared: GOAL, ..member(false) }, report(None, None, &[]));
    let ids = || (1..1_000).map(|number| SegmentId(2 * number));
    known.enqueue(ids());
    known.fill(&mut report, true);
    assert_eq!((report.cleared, report.unfinished.len(), report.unfinished[0]), (None, RANGES_MAX, [1, 3]));
    assert!(ids().all(|id| !has_left(&report, id, GOAL)));
    assert!([0, 3, 1_999].into_iter().all(|id| has_left(&report, SegmentId(id), GOAL)));
    known.fill(&mut report, false);
    assert!(!has_left(&report, SegmentId(0), GOAL));
}

#[test]
fn an_old_object_that_has_come_back_counts_until_it_is_deleted() {
    let mut known = Knowledge { leads: true, goal: GOAL, cleared: GOAL, ..Knowledge::default() };
    known.enqueue_found([SegmentId(1)].into());
    assert_eq!(play(&mut known, &Seen { others: vec![None], done: GOAL, ..seen() }, ""), "u1");
    assert!(known.has_leftovers());
    assert_eq!(play(&mut known, &Seen { done: GOAL, ..seen() }, ""), "epochs d1");
    assert!(!known.has_leftovers());
}

#[test]
fn a_leader_whose_stub_is_behind_goes_to_the_archive() {
    let mut known = Knowledge { leads: true, goal: GOAL, ..Knowledge::default() };
    known.enqueue_locally([SegmentId(1)]);
    assert_eq!(play(&mut known, &seen(), "r1"), "r1 u1 epochs d1 drop done");
}

#[test]
fn a_failure_is_forgotten_when_its_record_turns_out_written() {
    let mut known = member(true);
    play(&mut known, &seen(), "done");
    known.note_done(Some(10));
    assert!(known.trouble().is_some());
    known.note_done(GOAL);
    assert_eq!(known.trouble(), None);
}

#[test]
fn a_new_epoch_is_done_only_after_its_notice_and_a_search_of_the_archive() {
    for (is_newly_restored, fails, expected) in [
        (false, "", "drop epochs search done"),
        (true, "", "drop"),
        (false, "epochs", "drop epochs"),
        (false, "search", "drop epochs search"),
    ] {
        let mut known = Knowledge { goal: GOAL, ..Knowledge::default() };
        known.begin_to_lead(true);
        assert_eq!(play(&mut known, &Seen { is_newly_restored, ..seen() }, fails), expected);
        assert_eq!(
            (known.has_leftovers(), known.trouble().is_some()),
            (!fails.is_empty(), !fails.is_empty())
        );
    }
}
