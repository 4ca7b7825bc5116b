//! `/api/v1/kv/{key}/history`: the versions of a key, newest first, a page at a time.

use std::sync::Arc;

use axum::extract::State;
use engine::read::Record;
use hyper::http::request::Parts;
use types::{Op, Seq};

use super::{kv::key_part, seen};
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{
            keys::history,
            page::{PAGE_BYTES_MAX, PageSize, page_limit},
            retention::{Marks, marks_of},
        },
        request::query::{Query, key_in_path},
        response::{
            document::{self, Document, Next},
            json,
        },
    },
    metrics::Operation,
};

/// `GET /api/v1/kv/{key}/history`
///
/// # Errors
/// The problem to answer with.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let key = key_in_path(key_part(parts.uri.path(), "/history"))?.into_owned();
        let query =
            Query::parse(parts.uri.query(), &["limit", "before", "keys_only", "erased", "consistency"])?;
        let limit = page_limit(query.number("limit")?)?;
        let before = query.number("before")?.map(Seq);
        let keys_only = query.flag("keys_only")?;
        let size = PageSize { limit, bytes_max: PAGE_BYTES_MAX };
        let seen = seen::check(&app, &scope, &parts.headers).await?;
        let (versions, next_before) = history(
            &app,
            scope.clone(),
            key.clone().into(),
            before,
            size,
            query.on_erased()?,
            query.consistency()?,
        )
        .await?;
        let marks = marks_of(&app, &scope, &versions, query.on_erased()?).await?;
        let end = versions.first().map_or(Seq(0), |newest| newest.seq.plus(1));
        let seen = seen::Header::new(&app, &scope, seen, &[], end).await?;
        let page = Page { key, versions, marks, next_before, keys_only, written: 0, open: false };
        Ok(seen.add_to(document::reply(page, 1 << 10)))
    };
    app.timed(Operation::History, read).await
}

/// The answer while it is being written.
struct Page {
    key: Vec<u8>,
    versions: Vec<Record>,
    marks: Marks,
    next_before: Option<Seq>,
    keys_only: bool,
    /// How many versions are written.
    written: usize,
    /// The last of them has had its value and not its end.
    open: bool,
}

impl Document for Page {
    fn write(&mut self, out: &mut Vec<u8>) -> Next {
        if std::mem::take(&mut self.open) {
            out.push(b'}');
        } else if self.written == 0 {
            out.push(b'{');
            json::write_key(out, &self.key);
            out.extend_from_slice(b",\"versions\":[");
        }
        let Some(version) = self.versions.get(self.written) else {
            out.extend_from_slice(b"],\"next_before\":");
            match self.next_before {
                Some(seq) => json::write_number(out, seq.0),
                None => out.extend_from_slice(b"null"),
            }
            out.push(b'}');
            return Next::End;
        };
        if self.written > 0 {
            out.push(b',');
        }
        self.written += 1;
        self.open = true;
        out.extend_from_slice(b"{\"seq\":");
        json::write_number(out, version.seq.0);
        out.extend_from_slice(b",\"op\":\"");
        out.extend_from_slice(version.op.name().as_bytes());
        out.extend_from_slice(b"\",\"timestamp_ms\":");
        json::write_number(out, version.timestamp_ms);
        if let Some(mark) = self.marks.get(&version.seq) {
            out.extend_from_slice(if self.keys_only { b",\"value_bytes\":null" } else { b",\"value\":null" });
            mark.write_field(out);
            return Next::More;
        }
        if self.keys_only {
            json::write_value_bytes(out, version.op, &version.value);
            return Next::More;
        }
        out.extend_from_slice(b",\"value\":");
        match version.op {
            Op::Put => Next::Base64(version.value.clone()),
            Op::Delete => {
                out.extend_from_slice(b"null");
                Next::More
            }
        }
    }
}
