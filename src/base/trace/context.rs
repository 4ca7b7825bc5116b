//! The `traceparent` header of [W3C Trace Context](https://www.w3.org/TR/trace-context/).

/// The trace that a request belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    /// Never zero.
    pub trace_id: u128,
    /// The caller's span; none where the trace begins at this node.
    pub parent_id: Option<u64>,
    /// Whether the trace is recorded.
    pub is_sampled: bool,
}

impl Context {
    /// Reads a header's value. An invalid one gives `None`, and is to be ignored.
    #[must_use]
    pub fn parse(header: &[u8]) -> Option<Self> {
        let mut fields = std::str::from_utf8(header).ok()?.split('-');
        let mut hex = |digits: usize| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            let is_lower_hex = field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(field, 16).ok().filter(|_| is_lower_hex)
        };
        let (version, trace_id, parent_id, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
        // Later versions may append fields.
        let is_valid = version != 0xff && (version > 0 || fields.next().is_none());
        let context = Self { trace_id, parent_id: Some(parent_id as u64), is_sampled: flags & 1 == 1 };
        (is_valid && trace_id != 0 && parent_id != 0).then_some(context)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn traceparent_reads_back(trace_id in 1u128.., parent_id in 1u64.., flags: u8) {
            let expected = Some(Context { trace_id, parent_id: Some(parent_id), is_sampled: flags % 2 == 1 });
            let fields = format!("{trace_id:032x}-{parent_id:016x}-{flags:02x}");
            prop_assert_eq!(Context::parse(format!("00-{fields}").as_bytes()), expected);
            prop_assert_eq!(Context::parse(format!("01-{fields}-more").as_bytes()), expected);
        }
    }

    #[test]
    fn invalid_traceparent_is_ignored() {
        let (trace, span) = ("a".repeat(32), "b".repeat(16));
        for bad in [
            String::new(),
            format!("ff-{trace}-{span}-01"),
            format!("00-{trace}-{span}-01-more"),
            format!("00-{trace}-{span}-+1"),
            format!("00-{trace}-{span}"),
            format!("00-{trace}-{span}-01").to_uppercase(),
            format!("00-{:032}-{span}-01", 0),
            format!("00-{trace}-{:016}-01", 0),
        ] {
            assert_eq!(Context::parse(bad.as_bytes()), None, "{bad}");
        }
    }
}
