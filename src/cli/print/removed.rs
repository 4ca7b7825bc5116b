//! What the verdicts on a server say of records that it did not give.

use proof::retention::Excused;
use serde_json::Value as Json;

/// The first word of a verdict with exit code 0.
pub(super) const VERIFIED: &str = "verified";

/// The first words and the end of a verdict's first line. `on_trust` of the expired records are events only by the server's word.
pub(super) fn first_line(excused: &Excused, on_trust: u64, is_open: bool) -> (&'static str, String) {
    let said = if excused.doubt.is_some() { "reportedly " } else { "" };
    let counts = [(excused.expired_records, "expired"), (excused.erased_records, "erased")];
    let counts =
        counts.iter().filter(|(count, _)| *count > 0).map(|(count, how)| format!("{count} {said}{how}"));
    let except = match (Vec::from_iter(counts).join(" and "), on_trust) {
        (counts, _) if counts.is_empty() => counts,
        (counts, 0) => format!(", except {counts}"),
        (counts, _) => format!(", except {counts}, {on_trust} of them taken on trust"),
    };
    (if is_open || excused.doubt.is_some() { "not verified:" } else { VERIFIED }, except)
}

/// Adds the fields on removals to a verdict, if anything was missing.
pub(super) fn write_removals(document: &mut Json, excused: &Excused, problem: Option<&str>) {
    if excused.expired_records + excused.erased_records > 0 || !excused.undeleted.is_empty() {
        excused.write_fields(document);
    }
    if let Some(problem) = problem {
        (document["verified"], document["problem"]) = (Json::Null, problem.into());
    }
}
