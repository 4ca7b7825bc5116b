//! Runs a query once more if it found no memory beside its key's other searches.
//!
//! The size of an answer is known only while it is built, and answers that waited half built would block each other. So such a
//! query gives up all that it holds, and then runs alone.

use std::sync::Arc;

use axum::extract::State;

use super::{params::Params, query};
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::search::or_alone,
};

/// As [`query::range`].
///
/// # Errors
/// As [`query::range`].
pub async fn range(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    or_alone(|| query::range(State(Arc::clone(&app)), Scoped(scope.clone()), params.clone())).await
}

/// As [`query::instant`].
///
/// # Errors
/// As [`query::instant`].
pub async fn instant(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    or_alone(|| query::instant(State(Arc::clone(&app)), Scoped(scope.clone()), params.clone())).await
}
