//! A tenant's answers do not depend on another tenant's data.
//!
//! `story.txt` builds a ledger. It is played twice, with other secrets of the other tenant, and in each state of the data it
//! makes the calls of `calls.txt`. The two transcripts must be equal, but for the list in `docs/security-reference.md`. `script.rs` has
//! the language of both files. They are read at run time, so a new case needs no build.

mod exceptions;
pub mod ledger;
mod play;
pub mod script;

use std::{collections::BTreeSet, fmt::Write, fs};

use scribe_ledger::sim;
use support::sim::for_all_seeds;

use self::{
    exceptions::Exceptions,
    play::{Exchange, Expected, Player, Transcript},
};

/// Characters that are shown on each side of a difference.
const CONTEXT: usize = 120;

/// Reads a file by its path from this package, where cargo runs its tests.
fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[test]
fn a_tenants_answers_do_not_depend_on_anothers_data() {
    let exceptions = Exceptions::listed_in(&read("../../docs/security-reference.md"));
    for_all_seeds(1, |seed| {
        let [first, second] = [0, 1].map(|side| sim::runtime(seed).block_on(Player::play(seed, side)));
        let mut faults = BTreeSet::from_iter(first.faults.iter().chain(&second.faults).cloned());
        faults.extend(differences(&first, &second, &exceptions));
        let compared = first.exchanges.iter().filter(|exchange| exchange.expected == Expected::Equal);
        faults.extend(exceptions.unused(&Vec::from_iter(compared.map(|exchange| &exchange.answer))));
        if !faults.is_empty() {
            let kept = tempfile::tempdir().unwrap().keep();
            fs::write(kept.join("first"), first.to_string()).unwrap();
            fs::write(kept.join("second"), second.to_string()).unwrap();
            panic!("{}\nThe transcripts are in {}", Vec::from_iter(faults).join("\n"), kept.display());
        }
    });
}

/// One example for each case and state in which the ledgers do not answer as expected.
fn differences(first: &Transcript, second: &Transcript, exceptions: &Exceptions) -> Vec<String> {
    let (mut found, mut places) = (Vec::new(), BTreeSet::new());
    if first.exchanges.len() != second.exchanges.len() {
        found.push("the ledgers got different numbers of calls".to_owned());
    }
    for (one, other) in first.exchanges.iter().zip(&second.exchanges) {
        if let Some(difference) = difference(one, other, exceptions)
            && places.insert(&one.place)
        {
            found.push(format!("{}: {}\n{difference}", one.place, one.request));
        }
    }
    found
}

fn difference(one: &Exchange, other: &Exchange, exceptions: &Exceptions) -> Option<String> {
    let masked = || [one, other].map(|exchange| exceptions.mask(&exchange.answer));
    match one.expected {
        Expected::Anything => None,
        _ if one.request != other.request => Some(format!("    the second ledger got {}", other.request)),
        Expected::Different => {
            let [one, other] = masked();
            (one == other).then(|| "    is answered alike, so it shows no secret".to_owned())
        }
        Expected::Equal if one.answer == other.answer => None,
        Expected::Equal => {
            let [one, other] = masked();
            (one != other).then(|| excerpts(&one, &other))
        }
    }
}

/// Both texts around their first difference.
fn excerpts(one: &str, other: &str) -> String {
    let same = one.chars().zip(other.chars()).take_while(|(one, other)| one == other).count();
    let mut shown = String::new();
    for (name, text) in [("first ", one), ("second", other)] {
        let excerpt: String = text.chars().skip(same.saturating_sub(CONTEXT)).take(2 * CONTEXT).collect();
        writeln!(shown, "    {name}: {}", excerpt.replace('\n', " ")).unwrap();
    }
    shown
}
