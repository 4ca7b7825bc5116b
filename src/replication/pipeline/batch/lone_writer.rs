//! Recognises one client that sends its next write as soon as it has the last answer.
//!
//! Waking a core that has gone to sleep is a twentieth of such a write. So the runtime keeps polling its sockets for a moment after
//! the answer, but only while that pays: a write that comes late, or in company, ends it.

use std::time::Duration;

use base::runtime::standby::active_workers;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    time::Instant,
};

/// How soon after an answer the next write counts as prompt, and how long it is waited for awake.
const PROMPT: Duration = Duration::from_micros(200);
/// Prompt writes in a row after which the next is expected.
const STREAK_MIN: u32 = 8;

/// What was seen of the last writes.
#[derive(Debug, Default)]
pub(super) struct LoneWriter {
    answered: Option<Instant>,
    streak: u32,
}

impl LoneWriter {
    /// None where staying awake cannot help: another worker sleeps on the sockets, the client has no other core, or time is
    /// simulated.
    pub fn where_it_pays() -> Option<Self> {
        let runtime = Handle::current();
        let is_one_worker =
            runtime.runtime_flavor() == RuntimeFlavor::MultiThread && active_workers(&runtime) == 1;
        (is_one_worker && base::threads::processors() > 1).then(Self::default)
    }

    pub fn note_write(&mut self, now: Instant) {
        let is_prompt = self.answered.take().is_some_and(|answered| now < answered + PROMPT);
        self.streak = if is_prompt { self.streak.saturating_add(1) } else { 0 };
    }

    pub fn note_answer(&mut self, now: Instant) {
        self.answered = Some(now);
    }

    /// Until when the next write is worth waiting for awake.
    pub fn expected_by(&self) -> Option<Instant> {
        self.answered.filter(|_| self.streak >= STREAK_MIN).map(|answered| answered + PROMPT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_prompt_writer_without_company_is_waited_for() {
        let (mut writer, mut now) = (LoneWriter::default(), Instant::now());
        let mut is_expected_after = |gap, writes| {
            now += gap;
            (0..writes).for_each(|_| writer.note_write(now));
            assert_eq!(writer.expected_by(), None, "not while the disk works");
            writer.note_answer(now);
            writer.expected_by().is_some()
        };
        for (gap, writes) in [(PROMPT, 1), (PROMPT, 1), (PROMPT / 2, 2)] {
            assert!(!is_expected_after(gap, writes));
            assert_eq!((1..99).find(|_| is_expected_after(PROMPT / 2, 1)), Some(STREAK_MIN));
        }
    }
}
