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
    ids::Ids,
    plan::Step,
    scan::{Input, decode},
    state::{Content, Mark},
};
use crate::cli::{
    Failure,
    import::{
        ImportArgs,
        decoder::{Decoder, EVENT_KEY},
    },
};

/// A request ends with the event that makes it this large.
const REQUEST_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Request {
    pub(super) events: Draft,
    pub(super) content: Content,
    pub(super) marks: Vec<Mark>,
}

impl Request {
    fn new() -> Self {
        Self { events: Draft::new(), content: Content::default(), marks: Vec::new() }
    }
}

struct Reader<'a> {
    args: &'a ImportArgs,
    requests: &'a Sender<Request>,
    next: Request,
    /// The size of `next` at each of its marks.
    mark_ends: Vec<u64>,
    last_file_id: u64,
    ids: Option<Ids>,
}

/// Sends the requests for `inputs`, each of which has its step. Ends early if the receiver is closed.
pub(super) fn read(
    args: &ImportArgs,
    inputs: &[(Input, Step)],
    requests: &Sender<Request>,
    ids: Option<Ids>,
) -> Result<(), Failure> {
    let last_file_id = real_env().rng.next_u64();
    let mut reader =
        Reader { args, requests, next: Request::new(), mark_ends: Vec::new(), last_file_id, ids };
    for members in inputs.chunk_by(|(a, _), (b, _)| a.file == b.file) {
        if members.iter().any(|(_, step)| matches!(step, Step::Send { .. })) {
            let path = members[0].0.path.display();
            reader.file(members).map_err(|error| Failure::Undecided(format!("{path}: {error}")))?;
        }
    }
    reader.ids.iter().for_each(Ids::warn);
    reader.send().map_err(|error| Failure::Undecided(error.to_string()))
}

fn changed() -> io::Error {
    io::Error::other("the file was replaced or rewritten after it was checked")
}

impl Reader<'_> {
    fn file(&mut self, members: &[(Input, Step)]) -> io::Result<()> {
        let (checked, _) = &members[0];
        let file = File::open(&checked.path)?;
        let about = file.metadata()?;
        if files::identity(&about) != checked.source.identity || about.len() < checked.source.file_bytes {
            return Err(changed());
        }
        let mut members = members.iter();
        let choice = &mut input::files::Choice { excluded: &self.args.exclude, warn: &mut |_, _| {} };
        input::files::for_each_chosen(file.take(checked.source.file_bytes), choice, &mut |_, text| {
            match members.next() {
                Some((input, Step::Send { file, stored })) => {
                    self.last_file_id = self.last_file_id.wrapping_add(1);
                    self.input(input, file.unwrap_or(self.last_file_id), *stored, text)
                }
                Some(_) => io::copy(text, &mut io::sink()).map(drop),
                None => Err(changed()),
            }
        })?;
        members.next().map_or(Ok(()), |_| Err(changed()))
    }

    fn input(&mut self, input: &Input, file: u64, stored: Prefix, text: &mut dyn BufRead) -> io::Result<()> {
        let form = self.args.form(&input.path, input.source.member.as_deref());
        let mut read = Prefix::default();
        decode(Decoder::new(form), text, |_, events| {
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
                if self.ids.as_mut().is_some_and(|ids| !ids.is_new(event)) {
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
        if request.events.is_empty() {
            return Ok(());
        }
        self.requests.blocking_send(request).map_err(|_| io::Error::other("the import has ended"))
    }
}
