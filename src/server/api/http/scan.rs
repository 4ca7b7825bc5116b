//! `GET /api/v1/kv`: keys in order, a page at a time, all pages as of one position.

use std::sync::Arc;

use axum::extract::State;
use base::access::Scope;
use bytes::Bytes;
use engine::read::{Page, Scan};
use hyper::http::request::Parts;

use super::{kv, seen};
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{
            page::{PAGE_BYTES_MAX, page_limit},
            scan::{read_page, write_cursor},
        },
        request::query::Query,
        response::{
            document::{self, Document, Next},
            json,
        },
    },
    metrics::Operation,
};

const PARAMETERS: [&str; 11] = [
    "prefix",
    "prefix_b64",
    "start",
    "start_b64",
    "end",
    "end_b64",
    "limit",
    "cursor",
    "at",
    "keys_only",
    "consistency",
];

/// `GET /api/v1/kv`
///
/// # Errors
/// The problem to answer with.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    app.timed(Operation::Scan, run(&app, scope, &parts)).await
}

async fn run(app: &Arc<App>, scope: Scope, parts: &Parts) -> Reply {
    let query = Query::parse(parts.uri.query(), &PARAMETERS)?;
    let keys_only = query.flag("keys_only")?;
    let scan = Scan {
        prefix: query.text_or_b64("prefix")?.unwrap_or_default().into(),
        start: query.text_or_b64("start")?.map(Bytes::from),
        end: query.text_or_b64("end")?.map(Bytes::from),
        limit: page_limit(query.number("limit")?)?,
        bytes_max: PAGE_BYTES_MAX,
        ..Scan::default()
    };
    let cursor = query.bytes("cursor").unwrap_or_default();
    let seen = seen::check(app, &scope, &parts.headers).await?;
    let page = read_page(app, scope.clone(), scan.clone(), cursor, query.at()?, query.consistency()?).await?;
    let seen = seen::Header::new(app, &scope, seen, &[], page.position).await?;
    let bytes_guess = 64 + page.records.iter().map(|record| record.key.len() + 96).sum::<usize>();
    Ok(seen.add_to(document::reply(Items { scan, page, keys_only, written: 0, open: false }, bytes_guess)))
}

/// The answer while it is being written.
struct Items {
    scan: Scan,
    page: Page,
    keys_only: bool,
    /// How many records are written.
    written: usize,
    /// The last of them has had its value and not its end.
    open: bool,
}

impl Document for Items {
    fn write(&mut self, out: &mut Vec<u8>) -> Next {
        if std::mem::take(&mut self.open) {
            kv::write_item_end(out, &self.page.records[self.written - 1]);
        } else if self.written == 0 {
            out.extend_from_slice(b"{\"items\":[");
        }
        let Some(record) = self.page.records.get(self.written) else {
            out.extend_from_slice(b"],\"next_cursor\":");
            match &self.page.next {
                None => out.extend_from_slice(b"null"),
                Some(key) => {
                    out.push(b'"');
                    out.extend_from_slice(write_cursor(self.page.position, key, &self.scan).as_bytes());
                    out.push(b'"');
                }
            }
            out.push(b'}');
            return Next::End;
        };
        if self.written > 0 {
            out.push(b',');
        }
        self.written += 1;
        self.open = true;
        kv::write_item_start(out, record);
        if self.keys_only {
            json::write_value_bytes(out, record.op, &record.value);
            return Next::More;
        }
        out.extend_from_slice(b",\"value\":");
        Next::Base64(record.value.clone())
    }
}
