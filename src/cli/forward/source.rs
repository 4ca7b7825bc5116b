//! Reads pages of matching events from the ledger, and checks that each page continues the one before.

use std::ops::Range;

use client::{Client, ClientError, Search, SearchQuery};
use search::query::Selector;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};
use types::Seq;

use super::{
    ForwardArgs,
    envelope::Envelopes,
    gaps::{Gap, Gaps},
    receiver::Page,
    retry::Retry,
    state::{Position, START_OVER},
};
use crate::{
    Failure, bar,
    follow::follow,
    moment::Moment,
    search::any_readable,
    selection::{Selection, Warnings},
    streams,
};

/// Four pages are in memory at a time. A page also ends at 8 MiB.
const PAGE_EVENTS: usize = 5_000;

pub(super) struct Source<'a> {
    pub client: Client,
    pub query: SearchQuery,
    pub selector: Selector,
    pub saved: Option<Position>,
    pub args: &'a ForwardArgs,
}

/// Asks the ledger until it answers, or refuses for a reason that no retry changes.
async fn answered<T>(mut call: impl AsyncFnMut() -> Result<T, ClientError>) -> Result<T, Failure> {
    let mut retry = Retry::new("the ledger");
    loop {
        match call().await {
            Err(error)
                if matches!(error.status(), Some(400 | 401 | 403 | 414))
                    || error.history_lost().is_some() =>
            {
                return Err(error.into());
            }
            Err(error) => sleep(retry.failed(error.to_string(), error.retry_after())).await,
            Ok(answer) => {
                retry.succeeded();
                return Ok(answer);
            }
        }
    }
}

fn without_cluster_id() -> Failure {
    Failure::Usage(
        "the response lacks Scribe-Cluster-Id: upgrade the server, or let your proxy pass that header"
            .to_owned(),
    )
}

impl Source<'_> {
    /// Reads until `pages` is closed, or with `--once` up to the present end. `client` has seen the history before `from`.
    pub async fn read_into(
        &self,
        client: &Client,
        from: Position,
        pages: mpsc::Sender<Page>,
    ) -> Result<(), Failure> {
        let Position { cluster_id, mut next, .. } = from;
        let mut query = self.query.clone();
        query.from = Some(Seq(next));
        let (mut gaps, mut warnings, layout) = (Gaps::default(), Warnings::default(), self.args.layout);
        let read = async |mut search: Search| {
            let began = Instant::now();
            search.read_ahead();
            // Each page is requested when the one before it arrives.
            let mut requested_at = began;
            loop {
                let events = match answered(async || search.next(PAGE_EVENTS).await).await {
                    Ok(Some(events)) => events,
                    Ok(None) => return Ok((!self.args.once).then_some(Seq(next))),
                    Err(failure) => return Err(self.explain(failure, &cluster_id).await),
                };
                let read_at = std::mem::replace(&mut requested_at, Instant::now());
                self.check_cluster(search.cluster_id().ok_or_else(without_cluster_id)?, &cluster_id)?;
                warnings.say(search.warnings());
                let rest = search.remaining().unwrap_or(Seq(next)..Seq(next));
                let range = next..rest.start.0;
                let missing = if search.may_lack_expired() {
                    self.gaps_in(&range, &mut gaps).await?
                } else {
                    Vec::new()
                };
                let (cluster_id, senders) = (cluster_id.clone(), search.senders().clone());
                let envelopes = Envelopes { layout, cluster_id, gaps: missing, events, senders };
                next = range.end;
                let page = Page {
                    envelopes,
                    range,
                    seen: client.seen(),
                    read_at,
                    caught_up_at: rest.is_empty().then_some(began),
                };
                if pages.send(page).await.is_err() {
                    return Ok(None);
                }
            }
        };
        follow(client, query, self.selector.only_stream(), read).await
    }

    /// The saved position, or else the one of `--since`.
    pub async fn start(&self) -> Result<Position, Failure> {
        let cluster_id = self.cluster_id().await?;
        self.warn_without_streams().await;
        let next = match (&self.saved, self.args.since) {
            (Some(saved), _) => self.check_cluster(&cluster_id, &saved.cluster_id).map(|()| saved.next)?,
            (None, None) => 0,
            (None, Some(Moment::Seq(seq))) => seq.0,
            (None, Some(time)) => {
                time.refuse_future()?;
                let filter = any_readable();
                answered(async || self.client.record_range(&filter, Some(time.into()), None).await)
                    .await?
                    .start
            }
        };
        bar::say(&match (&self.saved, self.args.since) {
            (None, _) => format!("starting at position {next}"),
            (Some(_), None) => format!("resuming at position {next}"),
            (Some(_), Some(_)) => {
                format!("resuming at position {next}; --since applies only to a new state file")
            }
        });
        Ok(Position { cluster_id, next, seen: self.saved.as_ref().and_then(|saved| saved.seen.clone()) })
    }

    /// A mistyped selector would forward nothing, and move the position all the same.
    async fn warn_without_streams(&self) {
        let Some(known) = streams::known(&self.client).await else { return };
        let selection = Selection { selector: Some(self.selector.clone()), ..Selection::default() };
        streams::cause(&selection, &known).inspect(|cause| bar::say(&format!("warning: {cause}")));
    }

    /// Runs the query on no records, which also checks the query and the grants.
    async fn cluster_id(&self) -> Result<String, Failure> {
        let mut query = self.query.clone();
        (query.from, query.to) = (Some(Seq(0)), Some(Seq(0)));
        let mut search = self.client.search(query);
        answered(async || search.next(1).await).await?;
        search.cluster_id().map(str::to_owned).ok_or_else(without_cluster_id)
    }

    fn check_cluster(&self, found: &str, expected: &str) -> Result<(), Failure> {
        if found == expected {
            return Ok(());
        }
        Err(Failure::Usage(format!(
            "the state file {} is for cluster {expected}, but the server belongs to cluster {found}. After a restore, \
             positions are reused: {START_OVER}",
            self.args.state.display()
        )))
    }

    /// A restored ledger refuses the cursor with 409, or without one a position beyond its end with 400.
    async fn explain(&self, failure: Failure, cluster_id: &str) -> Failure {
        if !matches!(&failure, Failure::Call(error) if matches!(error.status(), Some(400 | 409))) {
            return failure;
        }
        let found = self.cluster_id().await;
        found.ok().and_then(|found| self.check_cluster(&found, cluster_id).err()).unwrap_or(failure)
    }

    /// The server's hint is about all readable streams, so the list of streams has to confirm each gap.
    async fn gaps_in(&self, page: &Range<u64>, gaps: &mut Gaps) -> Result<Vec<Gap>, Failure> {
        let mut found = Vec::new();
        for info in answered(async || self.client.streams_with_expiry().await).await? {
            let is_selected = self.selector.matches(info.stream.as_str()) != Ok(false);
            self.selector.end_step();
            if is_selected {
                found.extend(gaps.find(
                    page,
                    &info.stream,
                    info.first_seq.0..info.last_seq.0 + 1,
                    info.expired_before.0,
                ));
            }
        }
        found.sort_by_key(|gap| gap.range.start);
        Ok(found)
    }
}
