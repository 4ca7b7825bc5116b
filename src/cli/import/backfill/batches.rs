//! The second pass: reads the files again and gathers their new events into requests, several files to one.

use std::{
    fs::File,
    io::{self, BufRead, Read},
};

use base::env::real::real_env;
use store::state::batch::Draft;
use tokio::sync::mpsc::Sender;

use super::{
    files,
    fingerprint::{Digest, Prefix},
    ids::{Id, Ids},
    plan::Step,
    scan::{Input, decode},
    state::{Content, Mark, RememberedIds},
};
use crate::{
    Failure,
    import::{ImportArgs, decoder::EVENT_KEY},
};

/// A request ends with the event that makes it this large.
const REQUEST_BYTES: usize = 4 << 20;

/// Without events, it only has ids to remember.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) events: Draft,
    pub(super) content: Content,
    pub(super) marks: Vec<Mark>,
    pub(super) ids: Option<RememberedIds>,
}

impl Request {
    fn new() -> Self {
        Self { events: Draft::new(), content: Content::default(), marks: Vec::new(), ids: None }
    }
}

struct Reader<'a> {
    args: &'a ImportArgs,
    requests: &'a Sender<Request>,
    next: Request,
    /// The size of `next` at each of its marks.
    mark_ends: Vec<u64>,
    ids: Option<Ids>,
    /// The ids that the state file gets with `next`.
    next_ids: Vec<Id>,
}

/// Sends the requests for `inputs`, each of which has its step. Ends early if the receiver is closed.
pub(super) fn read(
    args: &ImportArgs,
    inputs: &[(Input, Step)],
    requests: &Sender<Request>,
    mut ids: Option<Ids>,
) -> Result<(), Failure> {
    // First, because an earlier file may have another event with the id of a removed one.
    if let Some(ids) = ids.as_mut().filter(|ids| inputs.iter().any(|(input, _)| ids.may_recall(input))) {
        each_to_send(args, inputs, &mut |input, _, _, text| recall(args, ids, input, text))?;
    }
    let (mark_ends, next_ids) = Default::default();
    let mut reader = Reader { args, requests, next: Request::new(), mark_ends, ids, next_ids };
    let mut last_file_id = real_env().rng.next_u64();
    each_to_send(args, inputs, &mut |input, file, stored, text| {
        last_file_id = last_file_id.wrapping_add(1);
        reader.input(input, file.unwrap_or(last_file_id), stored, text)
    })?;
    reader.ids.iter().for_each(Ids::warn);
    reader.send().map_err(|error| Failure::Undecided(error.to_string()))
}

fn changed() -> io::Error {
    io::Error::other("the file was replaced or rewritten after it was checked")
}

/// Takes an input, the fields of its [`Step::Send`], and its text.
type Visit<'a> = dyn FnMut(&Input, Option<u64>, Prefix, &mut dyn BufRead) -> io::Result<()> + 'a;

fn each_to_send(args: &ImportArgs, inputs: &[(Input, Step)], visit: &mut Visit<'_>) -> Result<(), Failure> {
    for members in inputs.chunk_by(|(a, _), (b, _)| a.file == b.file) {
        if members.iter().any(|(_, step)| matches!(step, Step::Send { .. })) {
            let path = members[0].0.path.display();
            each_in_file(args, members, visit)
                .map_err(|error| Failure::Undecided(format!("{path}: {error}")))?;
        }
    }
    Ok(())
}

fn each_in_file(args: &ImportArgs, members: &[(Input, Step)], visit: &mut Visit<'_>) -> io::Result<()> {
    let (checked, _) = &members[0];
    let file = File::open(&checked.path)?;
    let about = file.metadata()?;
    if files::identity(&about) != checked.source.identity || about.len() < checked.source.file_bytes {
        return Err(changed());
    }
    let mut members = members.iter();
    let choice = &mut input::files::Choice { excluded: &args.exclude, warn: &mut |_, _| {} };
    input::files::for_each_chosen(
        file.take(checked.source.file_bytes),
        choice,
        &mut |_, text| match members.next() {
            Some((input, Step::Send { file, stored })) => visit(input, *file, *stored, text),
            Some(_) => io::copy(text, &mut io::sink()).map(drop),
            None => Err(changed()),
        },
    )?;
    members.next().map_or(Ok(()), |_| Err(changed()))
}

/// Finds the ids of removed events in an input.
fn recall(args: &ImportArgs, ids: &mut Ids, input: &Input, text: &mut dyn BufRead) -> io::Result<()> {
    let mut expired = ids.expired_events(input);
    decode(input.decoder(args), input.may_grow, text, |_, events| {
        for (_, _, event) in events.operations() {
            ids.recall(event, expired > 0);
            expired = expired.saturating_sub(1);
        }
        Ok(())
    })
    .map(drop)
}

impl Reader<'_> {
    fn input(&mut self, input: &Input, file: u64, stored: Prefix, text: &mut dyn BufRead) -> io::Result<()> {
        let mut read = Prefix::default();
        decode(input.decoder(self.args), input.may_grow, text, |_, events| {
            if self.requests.is_closed() {
                return Err(io::Error::other("the import has ended"));
            }
            for (_, _, event) in events.operations() {
                let digest = Digest::of(event);
                let before = read;
                read = before.then(digest);
                if read.events <= stored.events {
                    continue;
                }
                if before.events == stored.events && before != stored {
                    return Err(changed());
                }
                let (is_new, id) = self.ids.as_mut().map_or((true, None), |ids| ids.note(event));
                if !is_new {
                    self.next_ids.extend(id);
                    continue;
                }
                if self.next.events.bytes() >= REQUEST_BYTES {
                    if before != stored {
                        self.mark(input, file, before);
                    }
                    self.send()?;
                }
                self.next
                    .events
                    .put(EVENT_KEY, event)
                    .map_err(|error| io::Error::other(error.to_string()))?;
                self.next.content.add(digest);
                self.next_ids.extend(id);
            }
            Ok(())
        })?;
        if read != input.source.all {
            return Err(changed());
        }
        self.mark(input, file, read);
        Ok(())
    }

    fn mark(&mut self, input: &Input, file: u64, stored: Prefix) {
        self.next.marks.push(Mark { file, stored, followed_by: 0, source: input.source.clone() });
        self.mark_ends.push(self.next.content.events);
    }

    fn send(&mut self) -> io::Result<()> {
        let mut request = std::mem::replace(&mut self.next, Request::new());
        for (mark, end) in request.marks.iter_mut().zip(self.mark_ends.drain(..)) {
            mark.followed_by = request.content.events - end;
        }
        request.ids = self.ids.as_ref().and_then(|ids| ids.to_remember(&std::mem::take(&mut self.next_ids)));
        if request.events.is_empty() && request.ids.is_none() {
            return Ok(());
        }
        self.requests.blocking_send(request).map_err(|_| io::Error::other("the import has ended"))
    }
}
