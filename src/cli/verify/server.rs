//! `scribe verify --url`: a visit to a server, with samples of its records.

use std::{io::Write, time::Duration};

use bytes::Bytes;
use client::{Client, ClientError};
use proof::{checkpoint::Checkpoint, evidence::Trust, retention::Excused};
use serde_json::Value as Json;

use super::{
    VerifyArgs, all,
    removals::{Removals, Unexcused},
    samples,
    visitor::{Trouble, Visitor, look_for_cosigned},
};
use crate::{
    Failure,
    patience::within_rate_limit,
    print::{Printer, Visited},
};

/// What a server did not give of the records that were asked for, and its excuse.
#[derive(Default)]
pub(super) struct Lacking {
    pub excused: Excused,
    /// Of the expired records, those that only the server calls events.
    pub on_trust: u64,
}

impl Lacking {
    /// Fails only for a false proof: the checkpoint holds without an excuse, and is remembered.
    pub fn new(excused: Result<Excused, Unexcused>, erased: u64, expired: u64) -> Result<Self, Trouble> {
        let excused = match excused {
            Ok(excused) => excused,
            Err(Unexcused::False(why)) => return Err(why.into()),
            Err(why) => {
                let count = erased + expired;
                let doubt =
                    format!("the server says that retention has removed {count} of the records, but {why}");
                Excused { doubt: Some(doubt), ..Excused::default() }
            }
        };
        Ok(Self {
            excused: Excused { erased_records: erased, expired_records: expired, ..excused },
            on_trust: 0,
        })
    }
}

pub(super) fn removals_of<'a>(
    client: &'a Client,
    checkpoint: &'a Checkpoint,
) -> Removals<'a, impl AsyncFn(&str) -> Result<Bytes, ClientError>> {
    Removals::new(checkpoint, async move |path: &str| within_rate_limit(|| client.get_bytes(path)).await)
}

pub(super) async fn verify<W: Write>(
    client: &Client,
    url: &str,
    args: &VerifyArgs,
    trust: &Trust,
    patience: Duration,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let mut visitor = Visitor::begin(client, url, trust, args.state.as_deref(), patience).await?;
    let looked = async {
        let keyring = visitor.keyring().await?;
        let visit = visitor.visit(&keyring).await?;
        let whole = if args.all { Some(all::check(client, visit.checkpoint()).await?) } else { None };
        let chosen = visit.samples(if args.all { 0 } else { args.samples }, &*visitor.env.rng);
        let mut lacking = samples::check(client, &visit, &chosen).await?;
        let samples = chosen.len() as u64 - lacking.excused.erased_records - lacking.excused.expired_records;
        if let Some(mut whole) = whole {
            whole.excused.doubt = whole.excused.doubt.or(lacking.excused.doubt);
            lacking = whole;
        }
        visitor.check_signer(&keyring)?;
        let cosigned = match &trust.quorum {
            Some(quorum) => Some(look_for_cosigned(client, &visit, quorum, None, patience).await?),
            None => None,
        };
        visitor.remember(&keyring, &visit).await?;
        Ok((visit, samples, lacking, cosigned))
    };
    let looked = looked.await;
    let (visit, samples, Lacking { excused, on_trust }, cosigned) =
        looked.map_err(|trouble| visitor.verdict(trouble, Json::Null))?;
    let problem = excused.problem(args.expected.accept_removals).map(|why| format!("cannot tell: {why}"));
    let removed = excused.erased_records + excused.expired_records;
    let visited = Visited {
        server: url.to_owned(),
        origin: visit.checkpoint().origin().to_owned(),
        size: visit.checkpoint().size(),
        root: *visit.checkpoint().root(),
        signers: visit.signers().to_vec(),
        earlier: visit.earlier().map(|earlier| earlier.size()),
        keys_given: !trust.keys.is_empty(),
        samples,
        unread: if args.all { removed } else { visit.checkpoint().size() - samples },
        is_all: args.all,
        excused,
        on_trust,
        problem: problem.clone(),
        cosigned,
        state: visitor.path,
    };
    printer.visited(&visited)?;
    problem.map_or(Ok(()), |problem| Err(Failure::Doubted(problem)))
}
