//! `/ui`: the dashboard's files, as they lie in `clients/js`.
//!
//! ```text
//! /ui             dashboard/index.html
//! /ui/dashboard/… what it is made of
//! /ui/src/…       the JavaScript client's own files, by which it verifies
//! ```
//!
//! They say nothing of the ledger, so that everybody may have them: what the page shows comes by the API's other calls,
//! which ask for keys as always. Nothing is built from them, and nothing else is loaded.

use axum::{
    body::Body,
    response::{IntoResponse, Redirect},
};
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode,
    header::{
        ACCEPT, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderName, HeaderValue, IF_NONE_MATCH,
        REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
    },
    http::request::Parts,
};
use types::error::Code;

use crate::api::{app::Reply, request::query::no_query, response::problem::Problem};

/// A file, and its path behind `/ui/`.
struct File {
    path: &'static str,
    text: &'static str,
}

macro_rules! files {
    ($($path:literal),+ $(,)?) => {
        &[$(File { path: $path, text: include_str!(concat!("../../js/", $path)) }),+]
    };
}

pub(crate) const PAGE: &str = "dashboard/index.html";

const FILES: &[File] = files![
    "dashboard/access.js",
    "dashboard/bars.js",
    "dashboard/buckets.js",
    "dashboard/chart.js",
    "dashboard/columns.js",
    "dashboard/completion.js",
    "dashboard/connection.js",
    "dashboard/content.js",
    "dashboard/count-table.js",
    "dashboard/download.js",
    "dashboard/elements.js",
    "dashboard/empty.js",
    "dashboard/event-rows.js",
    "dashboard/events.js",
    "dashboard/field-list.js",
    "dashboard/fields.js",
    "dashboard/filter-controls.js",
    "dashboard/filters.js",
    "dashboard/groups.js",
    "dashboard/histogram.js",
    "dashboard/history.js",
    "dashboard/hour.js",
    "dashboard/icon.svg",
    "dashboard/indented.js",
    "dashboard/index.html",
    "dashboard/json.js",
    "dashboard/key.js",
    "dashboard/keys.js",
    "dashboard/lines.js",
    "dashboard/live.js",
    "dashboard/main.js",
    "dashboard/members.js",
    "dashboard/metric.js",
    "dashboard/notices.js",
    "dashboard/overview.js",
    "dashboard/own-records.js",
    "dashboard/paths.js",
    "dashboard/pipeline.js",
    "dashboard/place.js",
    "dashboard/positions.js",
    "dashboard/proof.js",
    "dashboard/provenance.js",
    "dashboard/pushed.js",
    "dashboard/query.js",
    "dashboard/quorum.js",
    "dashboard/readable.js",
    "dashboard/record.js",
    "dashboard/records.js",
    "dashboard/retention.js",
    "dashboard/rows.js",
    "dashboard/search-form.js",
    "dashboard/server.js",
    "dashboard/sheet.js",
    "dashboard/snapshot.js",
    "dashboard/steps.js",
    "dashboard/stream-settings.js",
    "dashboard/streams.js",
    "dashboard/style.css",
    "dashboard/tail.js",
    "dashboard/top-values.js",
    "dashboard/units.js",
    "dashboard/warnings.js",
    "dashboard/welcome.js",
    "dashboard/wrapped.js",
    "src/completeness.js",
    "src/counts.js",
    "src/digest-reads.js",
    "src/erasures.js",
    "src/errors.js",
    "src/foreign.js",
    "src/key-proofs.js",
    "src/logql.js",
    "src/memory.js",
    "src/proof/cosignature.js",
    "src/proof/hash.js",
    "src/proof/key-map.js",
    "src/proof/leaf.js",
    "src/proof/note.js",
    "src/proof/receipt.js",
    "src/proof/retention-version.js",
    "src/proof/retention.js",
    "src/proof/stream-range.js",
    "src/proof/stream.js",
    "src/proof/tree.js",
    "src/records.js",
    "src/servers.js",
    "src/stream-reads.js",
    "src/streams.js",
    "src/times.js",
    "src/verifying.js",
];

/// What a browser lets the page do: run and load what this server gives it as such, and talk with this server. Texts never
/// become markup or scripts, whatever the page does with them.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";

const CROSS_ORIGIN_OPENER_POLICY: HeaderName = HeaderName::from_static("cross-origin-opener-policy");

/// `GET /ui`
///
/// # Errors
/// 400 for a query.
pub async fn page(parts: Parts) -> Reply {
    no_query(&parts)?;
    give(PAGE, &parts.headers)
}

/// `GET /ui/{path}`
///
/// # Errors
/// 404 for what is no file of the dashboard.
pub async fn file(parts: Parts) -> Reply {
    no_query(&parts)?;
    give(parts.uri.path().strip_prefix("/ui/").unwrap_or_default(), &parts.headers)
}

/// Sends a browser from `/`, which is an empty key to a program, to the dashboard. People arrive there after they sign in.
pub(crate) fn redirect_home<B>(request: &Request<B>) -> Option<Response<Body>> {
    let wants_page =
        || request.headers().get(ACCEPT).is_some_and(|accept| accept.as_bytes().starts_with(b"text/html"));
    (request.uri().path() == "/" && request.method() == Method::GET && wants_page())
        .then(|| Redirect::to("ui").into_response())
}

/// Whether a request is for one of these files: a page that has many is not held against its visitor as many requests.
pub(crate) fn is_file(method: &Method, path: &str) -> bool {
    *method == Method::GET
        && path.strip_prefix("/ui").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn give(path: &str, asked: &HeaderMap) -> Reply {
    let file = FILES.iter().find(|file| file.path == path).ok_or_else(|| {
        let detail = format!("dashboard file {path:?} not found; the dashboard is at /ui");
        Problem::new(Code::NoSuchRoute, detail)
    })?;
    // A browser asks each time, and takes what it has while the program is the same.
    let tag = format!("\"{}\"", &blake3::hash(file.text.as_bytes()).to_hex()[..16]);
    let has_it = asked.get(IF_NONE_MATCH).is_some_and(|known| known.as_bytes() == tag.as_bytes());
    let mut response = Response::new(if has_it { "" } else { file.text }.into());
    if has_it {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let text = HeaderValue::from_static;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, text(type_of(path)));
    headers.extend(HeaderValue::try_from(tag).map(|tag| (ETAG, tag)));
    headers.insert(X_CONTENT_TYPE_OPTIONS, text("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, text(POLICY));
    headers.insert(CROSS_ORIGIN_OPENER_POLICY, text("same-origin"));
    headers.insert(REFERRER_POLICY, text("no-referrer"));
    Ok(response)
}

fn type_of(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use engine::node::Reason;
    use store::archive::progress::Failure;

    use super::*;

    /// Where a link of a file leads, as a path behind `/ui/`.
    fn target(of: &str, link: &str) -> String {
        let mut parts: Vec<&str> = of.split('/').collect();
        parts.pop();
        for part in link.split('/') {
            match part {
                "." => {}
                ".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        parts.join("/")
    }

    #[test]
    fn every_trouble_that_a_node_names_has_its_advice() {
        let advice = FILES.iter().find(|file| file.path == "dashboard/warnings.js").unwrap().text;
        let reasons = Reason::ALL.map(Reason::slug);
        for name in reasons.into_iter().chain(Failure::ALL.map(Failure::name)) {
            let is_there =
                [format!("  {name}: '"), format!("  '{name}': '")].iter().any(|it| advice.contains(it));
            assert!(is_there, "{name}");
        }
    }

    #[test]
    fn whatever_the_page_loads_is_there_and_nothing_else_is() {
        let has = |path: &str| FILES.iter().any(|file| file.path == path);
        let mut loaded = BTreeSet::from([PAGE.to_owned()]);
        for File { path, text } in FILES {
            // What comments import are types.
            let code = text
                .lines()
                .filter(|line| ["import ", "export ", "} from "].iter().any(|it| line.starts_with(it)));
            let imports = code.filter_map(|line| line.split_once(" from '")?.1.strip_suffix("';"));
            loaded.extend(imports.map(|link| target(path, link)));
            let links = [" src=\"", " href=\""].into_iter().flat_map(|name| text.split(name).skip(1));
            let links = links.filter_map(|rest| rest.split_once('"')?.0.strip_prefix("/ui/"));
            loaded.extend(links.map(str::to_owned));
        }
        assert!(loaded.iter().all(|path| has(path)), "loaded, and not served: {loaded:?}");
        assert!(FILES.iter().all(|file| loaded.contains(file.path)), "served, and not loaded: {loaded:?}");
        let lie_there = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("js/dashboard"));
        for entry in lie_there.unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let is_for_checks = ["tsconfig.json", "status.js"].contains(&&*name);
            assert!(is_for_checks || has(&format!("dashboard/{name}")), "{name} is not served");
        }
    }
}
