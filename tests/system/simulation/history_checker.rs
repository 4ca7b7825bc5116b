//! The checker of histories accepts those that an order explains, and no others.

use support::history::*;

/// Calls in the notation `begin end call`.
fn history(calls: &[(u64, u64, Call, Told)]) -> Vec<Op> {
    calls.iter().map(|&(begin, end, call, told)| Op { key: 1, call, told, begin, end }).collect()
}

use Call::{Read, Replace, Write, WriteIfAbsent};
use Told::{Done, Is, Refused, Unknown};

#[test]
fn histories_of_a_register_pass() {
    let fine: &[&[(u64, u64, Call, Told)]] = &[
        &[],
        &[(1, 2, Read, Is(0)), (3, 4, Write(1), Done), (5, 6, Read, Is(1))],
        // Both orders of what overlaps.
        &[(1, 4, Write(1), Done), (2, 3, Read, Is(0)), (5, 6, Read, Is(1))],
        &[(1, 4, Write(1), Done), (2, 3, Read, Is(1))],
        &[(1, 6, Write(1), Done), (2, 5, Write(2), Done), (7, 8, Read, Is(1))],
        // An unknown outcome: never, late, and later than a read that did not see it.
        &[(1, 2, Write(1), Unknown), (3, 4, Read, Is(0))],
        &[(1, 2, Write(1), Unknown), (3, 4, Read, Is(0)), (5, 6, Read, Is(1))],
        &[(1, 2, Write(1), Unknown), (3, 4, Write(2), Done), (5, 6, Read, Is(1))],
        &[(1, 2, WriteIfAbsent(1), Done), (3, 4, WriteIfAbsent(2), Refused), (5, 6, Read, Is(1))],
        &[(1, 2, Write(1), Done), (3, 4, Replace { old: 1, new: 2 }, Done), (5, 6, Read, Is(2))],
        &[
            (1, 2, Write(1), Done),
            (3, 4, Replace { old: 1, new: 2 }, Unknown),
            (5, 6, Replace { old: 1, new: 3 }, Refused),
        ],
    ];
    for calls in fine {
        assert_eq!(check(&history(calls)), Ok(()), "{calls:?}");
    }
}

#[test]
fn other_histories_do_not() {
    let wrong: &[&[(u64, u64, Call, Told)]] = &[
        // Lost, stale, from nowhere, back in time.
        &[(1, 2, Write(1), Done), (3, 4, Read, Is(0))],
        &[(1, 2, Write(1), Done), (3, 4, Write(2), Done), (5, 6, Read, Is(1))],
        &[(1, 2, Read, Is(9))],
        &[(1, 8, Write(1), Done), (2, 3, Read, Is(1)), (4, 5, Read, Is(0))],
        &[(1, 2, Write(1), Unknown), (3, 4, Read, Is(1)), (5, 6, Read, Is(0))],
        // Applied twice.
        &[
            (1, 2, Write(1), Unknown),
            (3, 4, Read, Is(1)),
            (5, 6, Write(2), Done),
            (7, 8, Read, Is(2)),
            (9, 10, Read, Is(1)),
        ],
        &[(1, 2, WriteIfAbsent(1), Done), (3, 4, WriteIfAbsent(2), Done)],
        &[(1, 2, WriteIfAbsent(1), Refused)],
        &[
            (1, 2, Write(1), Done),
            (3, 8, Replace { old: 1, new: 2 }, Done),
            (4, 9, Replace { old: 1, new: 3 }, Done),
        ],
        &[(1, 2, Write(1), Done), (3, 4, Replace { old: 1, new: 2 }, Refused)],
        // Before it began.
        &[(1, 2, Read, Is(1)), (3, 4, Write(1), Unknown)],
    ];
    for calls in wrong {
        assert!(check(&history(calls)).is_err(), "{calls:?}");
    }
}

#[test]
fn keys_are_judged_alone() {
    let op = |key, begin, call, told| Op { key, call, told, begin, end: begin + 1 };
    let ops = [op(1, 1, Write(1), Done), op(2, 3, Read, Is(0)), op(1, 5, Read, Is(1))];
    assert_eq!(check(&ops), Ok(()));
}
