//! Every field of a segment, a table, an edition, a stub, a manifest entry and a backup: what proves it, and an edit of it.
//!
//! The types are destructured without `..`, so a new field does not compile until it is listed here.

use std::{fs, path::PathBuf};

use scribe_ledger::{
    archive::{Entry, object::ObjectRef},
    proof::key::Signer,
    segment::{
        RemovedValue, SegmentHead, StubObject, StubTail,
        contents::{BlockSum, Contents, Facts, Kind, LogPlace, Place},
        format::Trailer,
    },
    state::{
        boundary::Boundary,
        forwarded::Forwarded,
        settings::Settings,
        signers::{Enrolment, SIGNERS_MAX},
    },
    types::Record,
    verify::Listing,
};

use self::Class::{Ignored, Named, Recomputed, Signed};
use super::{
    editor::Parts,
    table::{Column, Table, Text},
};

const YEAR_MS: u64 = 365 * 86_400_000;

#[derive(Clone, Copy, Debug)]
pub enum Class {
    /// Under the root of a checkpoint.
    Signed,
    /// Computed again from signed data, or from the bytes that hold such data.
    Recomputed,
    /// Unsigned. A restore under pinned keys replaces it, or no answer depends on it.
    Ignored,
    /// Unsigned. A restore takes it over, and has these words under "Not proven".
    Named(&'static str),
}

pub struct Field<T> {
    pub name: String,
    pub class: Class,
    pub edit: Box<dyn Fn(&mut T)>,
}

fn field<T>(name: &str, class: Class, edit: impl Fn(&mut T) + 'static) -> Field<T> {
    Field { name: name.to_owned(), class, edit: Box::new(edit) }
}

/// Lists all fields of a type, each with its class and with an edit of `$it`, which is a `$target`.
macro_rules! fields {
    ($kind:ident, |$it:ident: $target:ty| { $($name:ident: $class:expr => $edit:expr,)* }) => {{
        let _ = |$kind { $($name: _),* }: $kind| ();
        vec![$(field(concat!(stringify!($kind), ".", stringify!($name)), $class, |$it: &mut $target| { $edit; })),*]
    }};
}

pub fn of_records() -> Vec<Field<Record>> {
    fields!(Record, |it: Record| {
        // A position is not stored, so another one takes another key.
        seq: Signed => it.key = format!("moved/{:016x}", it.seq.0 + 1).into(),
        op: Signed => (it.op, it.value) = (scribe_ledger::types::Op::Delete, "".into()),
        timestamp_ms: Signed => it.timestamp_ms += 1,
        key: Signed => it.key = "other".into(),
        value: Signed => it.value = "other".into(),
    })
}

pub fn of_layout() -> Vec<Field<Parts>> {
    let head = fields!(SegmentHead, |it: Parts| {
        id: Recomputed => it.head(|head| head.id.0 += 1),
        first_seq: Recomputed => it.head(|head| head.first_seq.0 += 1),
        feature_level: Ignored => it.head(|head| head.feature_level = 7),
        segment_bytes: Ignored => it.head(|head| head.segment_bytes = 1),
    });
    let contents = fields!(Contents, |it: Parts| {
        facts: Recomputed => it.contents.facts.records = 0,
        blocks: Recomputed => it.contents.blocks.swap(0, 1),
    });
    let sums = fields!(BlockSum, |it: Parts| {
        kind: Recomputed => it.contents.blocks[0].kind += 1,
        first: Recomputed => it.contents.blocks[0].first += 1,
        bytes: Recomputed => it.contents.blocks[0].bytes += 1,
        hash: Recomputed => it.contents.blocks[0].hash[0] ^= 1,
    });
    let places = fields!(Place, |it: Parts| {
        offset: Recomputed => it.edit_place = |place| place.offset += 16,
        stored_bytes: Recomputed => it.edit_place = |place| place.stored_bytes += 1,
        codec: Recomputed => it.edit_place = |place| place.codec += 1,
    });
    let trailer = fields!(Trailer, |it: Parts| {
        contents_offset: Recomputed => it.edit_trailer = |trailer| trailer.contents_offset -= 16,
        contents_bytes: Recomputed => it.edit_trailer = |trailer| trailer.contents_bytes -= 1,
        places_bytes: Recomputed => it.edit_trailer = |trailer| trailer.places_bytes -= 1,
        digest: Recomputed => it.edit_trailer = |trailer| trailer.digest[0] ^= 1,
        places_hash: Recomputed => it.edit_trailer = |trailer| trailer.places_hash[0] ^= 1,
    });
    let version = vec![field("format version", Recomputed, |it: &mut Parts| it.header[8] ^= 3)];
    [head, contents, sums, places, trailer, version].into_iter().flatten().collect()
}

pub fn of_footer() -> Vec<Field<Parts>> {
    let facts = fields!(Facts, |it: Parts| {
        records: Recomputed => it.contents.facts.records += 1,
        keys: Recomputed => it.contents.facts.keys += 1,
        deletes: Recomputed => it.contents.facts.deletes += 1,
        raw_bytes: Recomputed => it.contents.facts.raw_bytes += 1,
        first_log: Ignored => it.contents.facts.first_log.index += 1,
        last_log: Named("Raft position") => it.contents.facts.last_log = it.contents.facts.first_log,
        first_timestamp_ms: Recomputed => it.contents.facts.first_timestamp_ms += 1,
        last_timestamp_ms: Recomputed => it.contents.facts.last_timestamp_ms += YEAR_MS,
        root_after: Signed => it.contents.facts.root_after[0] ^= 1,
        frontier_before: Recomputed => *it.contents.facts.frontier_before.last_mut().unwrap() ^= 1,
        high_subtrees: Recomputed => it.contents.facts.high_subtrees.push([7; 32]),
        boundary: Named("settings") => it.contents.facts.boundary.clear(),
    });
    let log = fields!(LogPlace, |it: Parts| {
        term: Named("Raft position") => it.contents.facts.last_log.term += 1_000,
        index: Named("Raft position") => it.contents.facts.last_log.index += 1_000,
    });
    let boundary = fields!(Boundary, |it: Parts| {
        last_time_ms: Named("the ledger's clock") => it.boundary(|state| state.last_time_ms += 1_800_000),
        settings: Named("settings") => it.boundary(|state| state.settings = None),
        membership: Ignored => it.boundary(|state| state.membership.reverse()),
        writers: Named("idempotency keys") => it.boundary(|state| state.writers.since_ms = Some(0)),
        attested_end: Ignored => it.boundary(|state| state.attested_end = u64::MAX),
        archived: Ignored => it.boundary(|state| state.archived.end += 1_000),
        signers: Ignored => it.boundary(|state| state.signers.resize(SIGNERS_MAX, foreign(1))),
        forwarded: Ignored => it.boundary(|state| state.forwarded = Forwarded::decode(&[&[1; 24][..], &[0; 4]].concat()).unwrap()),
    });
    let settings = fields!(Settings, |it: Parts| {
        feature_level: Named("feature level 7,") => settings(it, |settings| settings.feature_level = 7),
        segment_bytes: Named("segments of 3MiB") => settings(it, |settings| settings.segment_bytes = 3 << 20),
        idempotency_window_ms: Named("for 9 s") => settings(it, |settings| settings.idempotency_window_ms = 9_000),
        idempotency_keys_max: Named(" 17 idempotency keys") => settings(it, |settings| settings.idempotency_keys_max = 17),
    });
    let signers = fields!(Enrolment, |it: Parts| {
        member: Ignored => it.boundary(|state| state.signers[0].member = 2),
        incarnation: Ignored => it.boundary(|state| state.signers[0].incarnation ^= 1),
        key: Ignored => it.boundary(|state| state.signers[0] = foreign(2)),
    });
    let times = vec![
        field("a time 20 years ahead", Ignored, |it: &mut Parts| {
            it.boundary(|state| state.last_time_ms += 20 * YEAR_MS)
        }),
        field("a time of 0", Ignored, |it: &mut Parts| it.boundary(|state| state.last_time_ms = 0)),
    ];
    [facts, log, boundary, settings, signers, times].into_iter().flatten().collect()
}

fn settings(parts: &mut Parts, edit: fn(&mut Settings)) {
    parts.boundary(|state| edit(state.settings.as_mut().unwrap()));
}

/// The key of another ledger.
fn foreign(member: u64) -> Enrolment {
    let signer = Signer::from_seed(&format!("scribe/{}/1", "f".repeat(32)), &[9; 32]).unwrap();
    Enrolment { member, incarnation: 1, key: signer.verifier_key().clone() }
}

const fn class_of(kind: Kind) -> Class {
    match kind {
        Kind::Records | Kind::Value | Kind::Events | Kind::Runs | Kind::Gaps => Signed,
        Kind::Leaves
        | Kind::Keys
        | Kind::KeyIndex
        | Kind::Filter
        | Kind::Subtrees
        | Kind::Streams
        | Kind::Tail => Recomputed,
        // From the retention records. A segment with a loss counts as damaged, whatever that block says.
        Kind::Removals | Kind::Loss => Recomputed,
        // Each is checked against the other here. `edits` changes both, with and without a digest.
        Kind::Senders | Kind::Pieces => Recomputed,
        Kind::Idempotency => Named("idempotency keys"),
        Kind::Notes => Named("transaction boundaries"),
        Kind::Leases => Named("leases"),
    }
}

/// Changes a byte at each of `places` places, evenly spread over a block of each kind.
pub fn of_blocks(places: usize) -> Vec<Field<Parts>> {
    let mut fields = Vec::new();
    for kind in (0..=u8::MAX).filter_map(Kind::from_byte) {
        if kind == Kind::Loss {
            let claim = |it: &mut Parts| {
                it.contents
                    .blocks
                    .iter_mut()
                    .filter(|sum| sum.kind == Kind::Leases as u8)
                    .for_each(|sum| sum.kind = Kind::Loss as u8)
            };
            fields.push(field("block Loss", class_of(kind), claim));
            continue;
        }
        fields.extend((0..places).map(|place| {
            field(&format!("block {kind:?}, place {place}"), class_of(kind), move |it: &mut Parts| {
                it.block(kind, |block| {
                    let at = (block.len() - 1) * place / (places - 1);
                    block[at] ^= 1;
                });
            })
        }));
    }
    fields
}

/// For events with the members `verb`, which varies, and `kind`, which is always `"event"`. Only a member's own files have tables.
pub fn of_tables() -> Vec<Field<Table>> {
    let table = fields!(Table, |it: Table| {
        rows: Signed => it.rows -= 1,
        head: Signed => it.frames[0][2] ^= 2,
        columns: Recomputed => it.columns.push(Column { prefix: br#","hidden":"#.into(), ..Column::default() }),
        frames: Signed => it.replace(b"get", b"put"),
        // A wrong one only changes how a copy is compressed.
        replaced_checksum: Ignored => it.replaced_checksum[0] ^= 1,
    });
    let text = fields!(Text, |it: Table| {
        frame: Recomputed => it.column("verb").text.frame += 1,
        bytes: Recomputed => it.column("verb").text.bytes -= 1,
    });
    let column = fields!(Column, |it: Table| {
        parent: Recomputed => it.column("verb").parent = 1,
        kind: Recomputed => it.columns.last_mut().unwrap().kind = 1,
        prefix: Signed => it.column("verb").prefix[2] ^= 1,
        text: Recomputed => it.column("kind").text = Text::default(),
        values: Recomputed => it.column("verb").values += 1,
        guess: Signed => it.column("verb").guess ^= 1,
        codes: Signed => it.column("verb").codes[0] ^= 1,
    });
    // These decode to the right bytes.
    let cuts = vec![
        field("a cut within a value", Recomputed, |it: &mut Table| {
            it.replace(b"\"event", b"event");
            it.column("kind").text.bytes -= 1;
            it.column("kind").prefix.push(b'"');
        }),
        field("a value that no event has", Recomputed, |it: &mut Table| {
            it.replace(b"\"list\"\0", b"\"list\"\0\"erased\"\0");
            let verb = it.column("verb");
            (verb.text.bytes, verb.values) = (verb.text.bytes + 9, verb.values + 1);
        }),
    ];
    [table, text, column, cuts].into_iter().flatten().collect()
}

/// What an edition adds, or no longer proves.
pub fn of_editions() -> Vec<Field<Parts>> {
    fn flip_in_last_row(parts: &mut Parts, from_end: usize) {
        parts.block(Kind::Removals, |block| {
            block.iter_mut().nth_back(from_end).into_iter().for_each(|byte| *byte ^= 1)
        });
    }
    let mut fields = fields!(RemovedValue, |it: Parts| {
        number: Recomputed => flip_in_last_row(it, 43),
        request: Recomputed => flip_in_last_row(it, 39),
        hash: Signed => flip_in_last_row(it, 0),
    });
    fields.extend([
        field("edition number", Recomputed, |it: &mut Parts| it.header[40] ^= 4),
        field("digest of the original", Ignored, |it: &mut Parts| it.original_digest[0] ^= 1),
        field("size of the original", Ignored, |it: &mut Parts| it.contents.facts.raw_bytes += 1),
    ]);
    fields
}

/// A stub has a segment's header and contents, and these. A restore reads no stub: it writes its own from verified objects.
pub fn of_stubs() -> Vec<Field<StubTail>> {
    const COLD: Class = Named("stored only in the archive");
    let mut fields = fields!(StubTail, |it: StubTail| {
        has_own_places: Recomputed => it.has_own_places ^= true,
        lacks_idempotency: COLD => it.lacks_idempotency ^= true,
        object: COLD => it.object = StubObject { epoch: 0, bytes: 0, hash: [0; 32] },
        contents_offset: Recomputed => it.contents_offset -= 16,
        contents_bytes: Recomputed => it.contents_bytes -= 1,
        places_bytes: Recomputed => it.places_bytes -= 1,
        file_bytes: COLD => it.file_bytes += 1,
        object_contents_at: COLD => it.object_contents_at += 16,
        digest: Recomputed => it.digest[0] ^= 1,
        places_hash: Recomputed => it.places_hash[0] ^= 1,
    });
    fields.extend(fields!(StubObject, |it: StubTail| {
        epoch: COLD => it.object.epoch += 1,
        bytes: COLD => it.object.bytes += 1,
        hash: COLD => it.object.hash[0] ^= 1,
    }));
    fields
}

pub fn of_entries() -> Vec<Field<Entry>> {
    let mut fields = fields!(Entry, |it: Entry| {
        ledger: Named("ledger ID") => it.ledger.0[0] ^= 1,
        epoch: Recomputed => it.epoch.0 += 1,
        first_seq: Recomputed => it.first_seq.0 -= 1,
        end_seq: Recomputed => it.end_seq.0 += 1,
        last_log: Named("Raft position") => it.last_log.term += 1,
        digest: Recomputed => it.digest[0] ^= 1,
        digest_before: Recomputed => it.digest_before[0] ^= 1,
        root_after: Signed => it.root_after[0] ^= 1,
        object: Recomputed => (it.object.bytes, it.object.hash) = (0, [0; 32]),
    });
    fields.extend(fields!(ObjectRef, |it: Entry| {
        epoch: Recomputed => it.object.epoch.0 -= 1,
        segment: Recomputed => it.object.segment.0 -= 1,
        bytes: Recomputed => it.object.bytes += 1,
        hash: Recomputed => it.object.hash[0] ^= 1,
    }));
    fields
}

/// The files of a backup, given the path of its last segment.
pub fn of_backups() -> Vec<Field<PathBuf>> {
    fields!(Listing, |it: PathBuf| {
        segments_dir: Recomputed => fs::create_dir(it.with_file_name("segments")).unwrap(),
        segments: Signed => fs::remove_file(it).unwrap(),
        cold: Recomputed => super::make_stub(it),
        unfinished: Ignored => fs::write(scribe_ledger::segment::unfinished(it), "half").unwrap(),
        stray: Ignored => fs::write(it.with_file_name("signing.key"), [7; 32]).unwrap(),
        checkpoint: Signed => fs::remove_file(it.with_file_name("checkpoint")).unwrap(),
        wal: Ignored => fs::create_dir(it.with_file_name("wal")).unwrap(),
        is_restoring: Ignored => fs::write(it.with_file_name("restoring"), "").unwrap(),
    })
}
