//! What simulated nodes warn of.

use std::{any::Any, io, sync::Arc};

use parking_lot::Mutex;
use tracing_subscriber::{filter::LevelFilter, util::SubscriberInitExt};

/// Collects the warnings and errors of this thread until it is dropped.
pub struct Warnings {
    text: Text,
    _guard: Box<dyn Any>,
}

#[derive(Clone, Default)]
struct Text(Arc<Mutex<Vec<u8>>>);

impl io::Write for Text {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Warnings {
    pub fn collect() -> Self {
        // While there is only one subscriber, another thread that logs a line first switches that line off for all.
        let _ = tracing_subscriber::fmt().with_max_level(LevelFilter::OFF).try_init();
        let text = Text::default();
        let writer = text.clone();
        let subscriber =
            tracing_subscriber::fmt().without_time().with_ansi(false).with_max_level(LevelFilter::WARN);
        Self { text, _guard: Box::new(subscriber.with_writer(move || writer.clone()).finish().set_default()) }
    }

    /// The lines since the last call.
    pub fn take(&self) -> Vec<String> {
        String::from_utf8_lossy(&std::mem::take(&mut *self.text.0.lock()))
            .lines()
            .map(str::to_owned)
            .collect()
    }
}
