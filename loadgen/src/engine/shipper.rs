//! A shipper's requests. Their bodies are encoded before a run, because encoding costs more than the server's decoding.

use std::{
    fmt,
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use bytes::Bytes;
use input::events::StreamName;

use crate::engine::{
    corpus::Corpus,
    workload::{forms::Form, requests::batch_path},
};

/// Whole requests that cover a corpus. A run goes through them again and again.
pub struct Shipper {
    pub form: Form,
    pub path: String,
    corpus: Arc<Corpus>,
    batch: u64,
    bodies: Vec<Bytes>,
}

impl fmt::Debug for Shipper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Shipper of {:?}", self.form)
    }
}

impl Shipper {
    /// Encodes requests of `batch` events.
    ///
    /// # Errors
    /// The form cannot carry one of the events.
    pub fn prepare(form: Form, stream: &StreamName, corpus: Arc<Corpus>, batch: u64) -> Result<Self, String> {
        for number in 0..corpus.lines() {
            form.check(corpus.event(number)).map_err(|why| format!("--form: event {}: {why}", number + 1))?;
        }
        let path = batch_path(Some(stream)) + form.suffix();
        let mut shipper = Self { form, path, corpus, batch, bodies: Vec::new() };
        let firsts = (0..shipper.corpus.lines()).step_by(batch as usize);
        shipper.bodies = firsts.map(|first| shipper.encode(first, batch)).collect();
        Ok(shipper)
    }

    /// The event with this number.
    pub fn event(&self, number: u64) -> &[u8] {
        self.corpus.event(number % self.corpus.lines().next_multiple_of(self.batch))
    }

    /// The body that carries `count` events from number `first` on.
    pub fn body(&self, first: u64, count: u64) -> Bytes {
        if count == self.batch && first.is_multiple_of(count) {
            self.bodies[(first / count) as usize % self.bodies.len()].clone()
        } else {
            self.encode(first, count)
        }
    }

    /// The headers of the next request.
    pub fn headers(&self) -> Vec<(&'static str, String)> {
        let mut headers = vec![("content-type", self.form.content_type().to_owned())];
        match self.form {
            Form::Gzip => headers.push(("content-encoding", "gzip".to_owned())),
            // Without a key, a body that comes again is a retry. The node hashes the events either way.
            Form::EventList | Form::Loki | Form::Otlp | Form::OtlpJson => {
                headers.push(("idempotency-key", RandomState::new().hash_one(0).to_string()))
            }
            _ => {}
        }
        headers
    }

    fn encode(&self, first: u64, count: u64) -> Bytes {
        let events: Vec<_> = (first..first + count).map(|number| self.event(number)).collect();
        self.form.body(first, &events).into()
    }
}
