//! `labels`, `label/{name}/values` and `series`: the streams that the caller may read, of any age, and their shippers' labels.

use std::{collections::BTreeSet, sync::Arc};

use axum::extract::{Path, State, rejection::PathRejection};
use base::{
    access::Scope,
    memory::{Reservation, Share},
    wire::json::write_string,
};
use engine::read::{
    Consistency,
    search::{Caller, LabelSets},
};
use search::query::Selector;
use serde_json::json;
use types::error::Result;

use super::{
    answer::{Room, write_comma, write_labels},
    params::{Params, malformed},
    query::selector_of,
};
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::{
        search::{Admission, admit, while_admitted},
        streams::list,
    },
};

const ADVICE: &str = "narrow the selector, or page through /api/v1/events";
const SELECTORS_MAX: usize = 32;

/// `GET` and `POST /api/loki/api/v1/labels`
pub async fn labels(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    let selectors =
        Selectors::parse(&app, &scope, params.all("query").take(1).collect(), selector_of).await?;
    reply(&app, scope, selectors, &params, Listed::Names).await
}

/// `GET` and `POST /api/loki/api/v1/label/{name}/values`
///
/// # Errors
/// 400 for a wrong selector or too many streams, and the barrier's refusals.
pub async fn values(
    State(app): State<Arc<App>>,
    Scoped(scope): Scoped,
    name: Result<Path<String>, PathRejection>,
    params: Params,
) -> Reply {
    let selectors =
        Selectors::parse(&app, &scope, params.all("query").take(1).collect(), selector_of).await?;
    reply(&app, scope, selectors, &params, Listed::Values(name.map(|name| name.0).unwrap_or_default())).await
}

/// `GET` and `POST /api/loki/api/v1/series`
///
/// # Errors
/// As [`values`].
pub async fn series(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    let texts: Vec<_> = params.all("match[]").chain(params.all("match")).collect();
    if texts.len() > SELECTORS_MAX {
        return Err(malformed(format!(
            "at most {SELECTORS_MAX} selectors are allowed; use =~ to match many streams with one"
        ))
        .into());
    }
    let selectors = Selectors::parse(&app, &scope, texts, Selector::parse).await?;
    reply(&app, scope, selectors, &params, Listed::Series).await
}

/// Parsed selectors with their memory, and the admission of their search.
struct Selectors(Vec<(Selector, Reservation)>, Admission);

impl Selectors {
    async fn parse(
        app: &Arc<App>,
        scope: &Scope,
        texts: Vec<&str>,
        parser: fn(&str) -> Result<Selector>,
    ) -> Result<Self> {
        let (admission, mut selectors) = (admit(app, scope).await?, Vec::new());
        for text in texts {
            selectors.push(admission.parse(Share::Queries, text, parser).await?);
        }
        Ok(Self(selectors, admission))
    }
}

#[derive(PartialEq, Eq)]
enum Listed {
    Names,
    Values(String),
    Series,
}

/// An answer while it grows.
struct List {
    listed: Listed,
    sets: LabelSets,
    room: Room,
    /// The labels of each series. A name or a value is one label without a name.
    items: BTreeSet<Vec<(String, String)>>,
}

impl List {
    fn add_streams(&mut self, selector: &Selector, streams: &[String]) -> Result<()> {
        for stream in streams {
            if !selector.matches(stream)? {
                continue;
            }
            for set in self.sets.of(stream) {
                if !selector.matches_series(stream, &set)? {
                    continue;
                }
                let mut labels = set.decode();
                labels.insert(0, ("stream".to_owned(), stream.clone()));
                let items: Vec<_> = match &self.listed {
                    Listed::Series => vec![labels],
                    Listed::Names => {
                        labels.into_iter().map(|(name, _)| vec![(String::new(), name)]).collect()
                    }
                    Listed::Values(wanted) => labels
                        .into_iter()
                        .filter(|(name, _)| name == wanted)
                        .map(|(_, value)| vec![(String::new(), value)])
                        .collect(),
                };
                for item in items {
                    let bytes =
                        item.iter().map(|label| size_of_val(label) + label.0.len() + label.1.len()).sum();
                    if self.items.insert(item) {
                        self.room.take(bytes)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Lists what any of the selectors matches, or all without one.
async fn reply(
    app: &Arc<App>,
    scope: Scope,
    Selectors(parsed, _admission): Selectors,
    params: &Params,
    listed: Listed,
) -> Reply {
    let (all, mut selectors) =
        (Selector::all(), Vec::from_iter(parsed.iter().map(|(selector, _)| selector.clone())));
    selectors.extend(parsed.is_empty().then(Selector::all));
    app.backend.barrier(Consistency::Linearizable).await?;
    let (sets, _memory) =
        if listed != Listed::Values("stream".to_owned()) || selectors.iter().any(Selector::has_labels) {
            let searcher = app.backend.live()?.searcher(scope.clone(), app.memory());
            let sets = searcher.label_sets(
                if let [only] = &selectors[..] { only } else { &all },
                params.time("start")?.unwrap_or(0),
            );
            Some(while_admitted(app, scope.clone(), sets).await?).unzip()
        } else {
            (None, None)
        };
    let items =
        (listed == Listed::Names).then(|| vec![(String::new(), "stream".to_owned())]).into_iter().collect();
    let mut found =
        List { listed, sets: sets.unwrap_or_default(), room: Room::new(app, &scope, ADVICE), items };
    let (caller, mut last) = (Caller::new(&scope, Arc::clone(app.memory())), None);
    loop {
        let (page, next) = list(app, scope.clone(), last, usize::MAX, Consistency::Stale).await?;
        let page: Arc<[String]> = page.iter().map(|summary| summary.stream.to_string()).collect();
        for selector in selectors.clone() {
            let page = Arc::clone(&page);
            let add = move || {
                let added = found.add_streams(&selector, &page);
                selector.end_step();
                added.map(|()| found)
            };
            found = caller.run(add).await??;
        }
        let Some(next) = next else { break };
        last = Some(next.parse()?);
    }
    let warnings = found.sets.warning().map(|warning| format!(r#","warnings":{}"#, json!([warning])));
    let write = move || {
        let parts = found.items.into_iter().enumerate().map(|(index, item)| {
            let mut out = Vec::new();
            write_comma(&mut out, index);
            if found.listed == Listed::Series {
                write_labels(&mut out, &item)
            } else {
                write_string(&mut out, &item[0].1)
            }
            out.into()
        });
        (parts.collect(), found.room)
    };
    let (parts, room) = caller.run(write).await?;
    Ok(room.reply("[", parts, &format!("]{}", warnings.unwrap_or_default())))
}
