//! Advice for a misspelled name.

/// Names less alike than this have nothing to do with one another: better no advice than a far-fetched one.
pub const LIKENESS_MIN: f64 = 0.5;

/// The candidate most like a text, if one is like it at all.
pub fn nearest<'a>(text: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .map(|candidate| (candidate, strsim::normalized_damerau_levenshtein(text, candidate)))
        .filter(|(_, likeness)| *likeness >= LIKENESS_MIN)
        .max_by(|(_, a), (_, b)| a.total_cmp(b))
        .map(|(candidate, _)| candidate)
}
