//! Reads a page of a search whose events are text, spelled as the server spells them, without a JSON parser.
//!
//! JSON inside a string is full of escapes, on which the parser takes longer than the server does for the whole search.

use base::wire::unescape::unescape;

use super::RawItem;
use crate::stream::RawPage;

const BEGIN: &[u8] = br#"{"records":["#;

/// `None` for any other page, which is the parser's.
pub(crate) fn read(body: &[u8]) -> Option<RawPage<RawItem>> {
    let mut reader = Reader { rest: body.strip_prefix(BEGIN)?, scratch: vec![0; body.len()] };
    let mut records = vec![reader.record()?];
    while reader.skip(",").is_some() {
        records.push(reader.record()?);
    }
    let end = reader.rest.starts_with(b"]").then(|| [BEGIN, reader.rest].concat())?;
    Some(RawPage { records, ..serde_json::from_slice(&end).ok()? })
}

struct Reader<'a> {
    rest: &'a [u8],
    scratch: Vec<u8>,
}

impl Reader<'_> {
    fn record(&mut self) -> Option<RawItem> {
        let key = Some(self.string(r#"{"key":""#)?);
        let value = Some(self.string(r#","value":""#)?);
        let seq = self.number(r#","op":"put","seq":"#)?;
        let timestamp_ms = Some(self.number(r#","timestamp_ms":"#)?);
        let sender = if self.rest.starts_with(b"}") { None } else { Some(self.string(r#","sender":""#)?) };
        self.skip("}")?;
        Some(RawItem { key, value, seq, timestamp_ms, sender, ..RawItem::default() })
    }

    fn skip(&mut self, text: &str) -> Option<()> {
        self.rest = self.rest.strip_prefix(text.as_bytes())?;
        Some(())
    }

    fn string(&mut self, before: &str) -> Option<String> {
        self.skip(before)?;
        let (bytes, rest) = unescape(self.rest, &mut self.scratch)?;
        self.rest = rest;
        str::from_utf8(&self.scratch[..bytes]).ok().map(str::to_owned)
    }

    fn number(&mut self, before: &str) -> Option<u64> {
        self.skip(before)?;
        let (digits, rest) =
            self.rest.split_at(self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
        self.rest = rest;
        str::from_utf8(digits).ok()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn a_page_is_read_as_the_parser_reads_it_and_no_part_of_it(
            records in prop::collection::vec((r#"["\\aé\n}😀]{0,60}"#, any::<u64>(), prop::option::of("[a\"]{1,3}")), 1..5),
            cut: prop::sample::Index,
        ) {
            let records = records.iter().map(|(value, seq, sender)| {
                let mut record = json!({"key": "app/1", "value": value, "op": "put", "seq": seq, "timestamp_ms": 7});
                sender.iter().for_each(|sender| record["sender"] = json!(sender));
                record
            });
            let body = json!({"records": Vec::from_iter(records), "next": 3, "end": 9, "warnings": ["w"]}).to_string();
            let (mut usual, mut parsed) = (read(body.as_bytes()).unwrap(), serde_json::from_str::<RawPage<RawItem>>(&body).unwrap());
            let [found, expected] = [&mut usual, &mut parsed]
                .map(|page| Vec::from_iter(page.records.iter_mut().map(|item| item.take_sent_record().unwrap())));
            prop_assert_eq!((found, usual.next, usual.end, usual.warnings), (expected, 3, 9, parsed.warnings));
            prop_assert!(read(&body.as_bytes()[..cut.index(body.len())]).is_none());
        }
    }
}
