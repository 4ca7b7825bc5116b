//! Which pieces a query asks for, and which spans have them.

use std::cmp::Reverse;

use bytes::Bytes;

use super::{
    Candidates, Head,
    pieces::{PIECE_BYTES, fold, piece_of, place},
};
use crate::query::Needs;

/// The pieces that every matching event has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan(Test);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Test {
    Piece(u64),
    All(Vec<Test>),
    Any(Vec<Test>),
    /// A test of pushed lines, and the weaker one for version 1, which passes every span that may have such a line.
    OfLine {
        test: Box<Test>,
        of_version_1: Box<Test>,
    },
}

impl Plan {
    /// The plan for a query; `None` if filters cannot skip anything for it.
    #[must_use]
    pub fn new(needs: &Needs) -> Option<Self> {
        Test::of(needs).map(Self)
    }

    /// The events that may match. `page` gives a page that passed [`Head::is_page`]; one that it lacks rules nothing out.
    /// Pages are asked for only while spans are left, and may be asked for again.
    pub fn candidates(&self, head: &Head, mut page: impl FnMut(usize) -> Option<Bytes>) -> Candidates {
        let mut spans = (0..head.spans()).collect();
        self.0.retain(&mut spans, head, &mut page);
        head.events_of(&spans)
    }

    /// Up to `count` pages that each rule spans out by themselves, the most selective first. A single word has none.
    #[must_use]
    pub fn required_pages(&self, head: &Head, count: usize) -> Vec<usize> {
        let mut pieces = Vec::new();
        self.0.required_pieces(head, &mut pieces);
        pieces.sort_by_key(|piece| Reverse(*piece));
        let mut pages: Vec<_> =
            pieces.iter().take(count).map(|piece| head.find_row(place(*piece).0).0).collect();
        pages.dedup();
        pages
    }
}

impl Test {
    /// `None` stands for a test that every span passes, here and below.
    fn of(needs: &Needs) -> Option<Self> {
        match needs {
            Needs::Nothing => None,
            Needs::Text(text) => Self::of_text(text, false),
            Needs::Value(value) => Self::of_text(value, true),
            Needs::All(needs) => Self::all(needs.iter().filter_map(Self::of)),
            Needs::Any(needs) => Self::any(needs.iter().map(Self::of)),
            Needs::InPushedLine(needs) => {
                let test = Self::of(needs)?;
                let of_version_1 = Self::Any(vec![test.clone(), Self::of(&Needs::pushed())?]).into();
                Some(Self::OfLine { test: test.into(), of_version_1 })
            }
        }
    }

    fn required_pieces(&self, head: &Head, pieces: &mut Vec<u64>) {
        match self {
            Self::Piece(piece) => pieces.push(*piece),
            Self::All(tests) => tests.iter().for_each(|test| test.required_pieces(head, pieces)),
            Self::OfLine { test, .. } if head.version() > 1 => test.required_pieces(head, pieces),
            Self::OfLine { .. } | Self::Any(_) => {}
        }
    }

    /// Unless the text `is_whole`, its first word may start earlier in the event, and its last word may go on.
    fn of_text(text: &[u8], is_whole: bool) -> Option<Self> {
        let folded: Vec<u8> = text.iter().copied().map(fold).collect();
        let words: Vec<&[u8]> = folded.split(|byte| *byte == 0).collect();
        let of_word = |(at, word): (usize, &&[u8])| {
            let ends_here = is_whole || at + 1 < words.len();
            let from = |shift: usize| {
                let pieces = word.get(shift..)?.chunks(PIECE_BYTES);
                let known = pieces.filter(|piece| ends_here || piece.len() == PIECE_BYTES);
                Self::all(known.map(|piece| Self::Piece(piece_of(piece))))
            };
            if is_whole || at > 0 { from(0) } else { Self::any((0..PIECE_BYTES).map(from)) }
        };
        Self::all(words.iter().enumerate().filter_map(of_word))
    }

    fn all(tests: impl Iterator<Item = Self>) -> Option<Self> {
        let mut all = Vec::new();
        for test in tests {
            match test {
                Self::All(more) => all.extend(more),
                test => all.push(test),
            }
        }
        // Long pieces go first, because they rule out the most, and alternatives last, because they read the most.
        all.sort_by_key(|test| Reverse(if let Self::Piece(piece) = test { *piece } else { 0 }));
        all.dedup();
        (!all.is_empty()).then_some(Self::All(all))
    }

    fn any(tests: impl Iterator<Item = Option<Self>>) -> Option<Self> {
        tests.collect::<Option<Vec<_>>>().filter(|any| !any.is_empty()).map(Self::Any)
    }

    /// Keeps the spans that pass, in order.
    fn retain(&self, spans: &mut Vec<usize>, head: &Head, page: &mut impl FnMut(usize) -> Option<Bytes>) {
        if spans.is_empty() {
            return;
        }
        match self {
            Self::Piece(piece) => {
                let (row, bits) = place(*piece);
                let (number, offset) = head.find_row(row);
                let Some(page) = page(number) else { return };
                let words = page.get(offset..).unwrap_or_default().as_chunks().0;
                spans.retain(|span| {
                    words.get(*span).is_none_or(|word| u64::from_le_bytes(*word) & bits == bits)
                });
            }
            Self::All(tests) => tests.iter().for_each(|test| test.retain(spans, head, page)),
            Self::OfLine { test, of_version_1 } => {
                if head.version() > 1 { test } else { of_version_1 }.retain(spans, head, page)
            }
            Self::Any(tests) => {
                let mut failed = spans.clone();
                for test in tests {
                    let mut passed = failed.clone();
                    test.retain(&mut passed, head, page);
                    failed.retain(|span| passed.binary_search(span).is_err());
                }
                spans.retain(|span| failed.binary_search(span).is_err());
            }
        }
    }
}
