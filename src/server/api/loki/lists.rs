//! `labels`, `label/{name}/values` and `series`: the streams that the caller may read, of any age.

use std::sync::Arc;

use axum::extract::{Path, State, rejection::PathRejection};

use super::{
    answer::{Room, write_comma},
    params::{Params, malformed},
    query::selector_of,
};
use crate::{
    access::Scope,
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{search::parse, streams::list},
    },
    error::Result,
    memory::{Portion, Share},
    query::Selector,
    read::{Consistency, search::Caller},
    wire::json::write_string,
};

const ADVICE: &str = "narrow the selector, or page through /api/v1/events";
const SELECTORS_MAX: usize = 32;

/// `GET` and `POST /api/loki/api/v1/labels`
pub async fn labels(State(app): State<Arc<App>>, _: Params) -> Reply {
    Ok(Room::new(&app, ADVICE).reply(r#"["stream""#, Vec::new(), "]"))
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
    if !name.is_ok_and(|name| *name == "stream") {
        return Ok(Room::new(&app, ADVICE).reply("[", Vec::new(), "]"));
    }
    streams(&app, scope, selectors, ["", ""]).await
}

/// `GET` and `POST /api/loki/api/v1/series`
///
/// # Errors
/// As [`values`].
pub async fn series(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    let texts: Vec<_> = params.all("match[]").chain(params.all("match")).collect();
    if texts.len() > SELECTORS_MAX {
        return Err(
            malformed(format!("give at most {SELECTORS_MAX} selectors; =~ matches many streams")).into()
        );
    }
    let selectors = Selectors::parse(&app, &scope, texts, Selector::parse).await?;
    streams(&app, scope, selectors, [r#"{"stream":"#, "}"]).await
}

/// Parsed selectors with their memory.
struct Selectors(Vec<(Selector, Portion)>);

impl Selectors {
    async fn parse(
        app: &App,
        scope: &Scope,
        texts: Vec<&str>,
        parser: fn(&str) -> Result<Selector>,
    ) -> Result<Self> {
        let mut selectors = Vec::new();
        for text in texts {
            selectors.push(parse(app, scope, Share::Queries, text, parser).await?);
        }
        Ok(Self(selectors))
    }

    /// The names that any selector matches, or all without one.
    async fn choose(&self, caller: &Caller, mut names: Vec<String>) -> Result<Vec<String>> {
        if self.0.is_empty() {
            return Ok(names);
        }
        let mut chosen = Vec::new();
        for selector in self.0.iter().map(|(selector, _)| selector.clone()).collect::<Vec<_>>() {
            let split = caller.run(move || {
                let matches: Result<Vec<bool>> = names.iter().map(|name| selector.matches(name)).collect();
                selector.end_step();
                matches.map(|matches| {
                    names.into_iter().zip(matches).partition::<Vec<_>, _>(|(_, is_match)| *is_match)
                })
            });
            let (matching, others) = split.await??;
            chosen.extend(matching.into_iter().map(|(name, _)| name));
            names = others.into_iter().map(|(name, _)| name).collect();
        }
        Ok(chosen)
    }
}

/// The sorted names that any of the selectors matches, or all without one, each between `before` and `after`.
async fn streams(app: &Arc<App>, scope: Scope, selectors: Selectors, [before, after]: [&str; 2]) -> Reply {
    let (mut room, mut names) = (Room::new(app, ADVICE), Vec::new());
    let caller = Caller::new(&scope, Arc::clone(app.memory()));
    let (mut last, mut consistency) = (None, Consistency::Linearizable);
    loop {
        let (page, next) = list(app, scope.clone(), last, usize::MAX, consistency).await?;
        let page = page.iter().map(|summary| summary.stream.as_str().to_owned()).collect();
        for name in selectors.choose(&caller, page).await? {
            room.take(before.len() + name.len() + after.len())?;
            names.push(name);
        }
        let Some(next) = next else { break };
        // The first page's barrier holds for the others.
        (last, consistency) = (Some(next.parse()?), Consistency::Stale);
    }
    // Pages are in the order of keys, where "a.b/" is before "a/".
    names.sort();
    let parts = names.into_iter().enumerate().map(|(index, name)| {
        let mut out = Vec::new();
        write_comma(&mut out, index);
        out.extend_from_slice(before.as_bytes());
        write_string(&mut out, &name);
        out.extend_from_slice(after.as_bytes());
        out.into()
    });
    Ok(room.reply("[", parts.collect(), "]"))
}
