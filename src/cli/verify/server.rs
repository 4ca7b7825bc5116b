//! `scribe verify --url`: a visit to a server, with samples of its records.

use std::{io::Write, time::Duration};

use client::Client;
use proof::proof::cosignature::Quorum;
use serde_json::Value as Json;
use verify::{InclusionAnswer, RecordAnswer, Visit};

use super::{VerifyArgs, all};
use crate::cli::{
    Failure, bar,
    print::{Printer, Visited},
    visitor::{Trouble, Visitor, get, look_for_cosigned},
};

pub(super) async fn verify<W: Write>(
    client: &Client,
    url: &str,
    args: &VerifyArgs,
    quorum: Option<&Quorum>,
    patience: Duration,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let mut visitor = Visitor::begin(client, url, &args.key, args.state.as_deref(), patience).await?;
    let looked = async {
        let visit = visitor.visit().await?;
        let erased = if args.all { all::check(client, visit.checkpoint()).await? } else { 0 };
        let samples = visit.samples(if args.all { 0 } else { args.samples }, &*visitor.env.rng);
        let skipped = check_samples(client, &visit, &samples).await?;
        let cosigned = match quorum {
            Some(quorum) => Some(look_for_cosigned(client, &visit, quorum, None, patience).await?),
            None => None,
        };
        visitor.remember(&visit).await?;
        if erased + skipped > 0 {
            let what = format!(
                "the server says that retention has removed {} of the records that were asked for",
                erased + skipped
            );
            if args.expected.accept_removals.is_none() {
                let size = visit.checkpoint().size();
                return Err(Failure::Undecided(format!(
                    "cannot tell: {what}. Its history is unchanged. Check the removals in an archive or a backup, or take the \
                     server's word with --accept-removals {size}"
                )).into());
            }
            bar::say(&format!("warning: {what}; whether that was lawful is not checked"));
        }
        Ok((visit, samples.len() as u64 - skipped, cosigned))
    };
    let looked = looked.await;
    let (visit, samples, cosigned) = looked.map_err(|trouble| visitor.verdict(trouble, Json::Null))?;
    let visited = Visited {
        server: url.to_owned(),
        origin: visit.checkpoint().origin().to_owned(),
        size: visit.checkpoint().size(),
        root: *visit.checkpoint().root(),
        signers: visit.signers().to_vec(),
        earlier: visit.earlier().map(|earlier| earlier.size()),
        keys_given: !args.key.is_empty(),
        samples,
        unread: if args.all { 0 } else { visit.checkpoint().size() - samples },
        cosigned,
        state: visitor.path,
    };
    Ok(printer.visited(&visited)?)
}

/// Gives the number of samples that the server says are removed.
async fn check_samples(client: &Client, visit: &Visit, samples: &[u64]) -> Result<u64, Trouble> {
    let (size, mut removed) = (visit.checkpoint().size(), 0);
    for seq in samples {
        let answers = async {
            let proof = get(client, &format!("/api/v1/proofs/inclusion/{seq}?size={size}")).await?;
            get(client, &format!("/api/v1/records/{seq}")).await.map(|record| (proof, record))
        };
        match answers.await {
            Ok((proof, record)) => {
                visit.check_sample(*seq, &InclusionAnswer::read(proof)?, &RecordAnswer::read(record)?)?
            }
            Err(error) if error.is_removed() => removed += 1,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(removed)
}
