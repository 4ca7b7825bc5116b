//! `scribe monitor --every`: looks again and again, and exits rather than run on without verifying anything.

use std::{io::Write, time::Duration};

use tokio::time::{Instant, sleep};

use super::Monitor;
use crate::{Failure, bar, print::Printer};

/// How long every look may fail before the monitor exits.
const FAILING_MAX: Duration = Duration::from_secs(10 * 60);

impl Monitor<'_> {
    pub(super) async fn follow<W: Write>(&self, printer: &mut Printer<W>) -> Result<(), Failure> {
        let (mut said, mut failing_since, mut heads) = (None, None, None);
        loop {
            let looked = self.look(&mut heads, printer).await;
            let Some(every) = self.args.every else { return looked };
            match looked {
                Ok(()) => (said, failing_since) = (None, None),
                Err(failure) => {
                    if is_final(&failure, failing_since.get_or_insert_with(Instant::now).elapsed()) {
                        return Err(failure);
                    }
                    let what = failure.message().unwrap_or_default();
                    if said.as_ref() != Some(&what) {
                        bar::say(&format!(
                            "{what} (retrying for up to {} minutes)",
                            FAILING_MAX.as_secs() / 60
                        ));
                        said = Some(what);
                    }
                }
            }
            sleep(every).await;
        }
    }
}

/// Whether the monitor exits with `failure`, when every look has failed for `failing_for`.
fn is_final(failure: &Failure, failing_for: Duration) -> bool {
    let may_pass = matches!(failure.exit_code(), 3 | 4)
        || matches!(failure, Failure::Call(error) if error.is_retryable());
    !may_pass || failing_for >= FAILING_MAX
}

#[cfg(test)]
mod tests {
    use client::{ClientError, error::UNREACHABLE};

    use super::*;

    fn answered(status: u16) -> Failure {
        ClientError::from_answer(status, None, b"{}").into()
    }

    #[test]
    fn a_failure_that_no_retry_helps_is_final_at_once() {
        let own = [Failure::Failed("fork".into()), Failure::Usage("no key".into()), Failure::BrokenPipe];
        for failure in own.into_iter().chain([400, 401, 403, 407].map(answered)) {
            assert!(is_final(&failure, Duration::ZERO), "{failure:?}");
        }
    }

    #[test]
    fn other_failures_are_final_after_ten_minutes() {
        let own = [
            Failure::Undecided("unknown key".into()),
            Failure::Doubted("expired".into()),
            Failure::Call(ClientError::local(UNREACHABLE, "refused")),
        ];
        for failure in own.into_iter().chain([429, 500, 503].map(answered)) {
            assert!(!is_final(&failure, Duration::from_secs(599)), "{failure:?}");
            assert!(is_final(&failure, Duration::from_secs(600)), "{failure:?}");
        }
    }
}
