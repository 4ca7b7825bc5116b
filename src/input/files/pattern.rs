//! The patterns of `--exclude`.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicBool, Ordering},
};

use globset::{GlobBuilder, GlobMatcher};
use regex::Regex;

/// What a shell expands, and `globset` would take for something else: `[[:digit:]]`, `[äö]` and `{1..3}`.
static UNSUPPORTED: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"(^|[^\\])(\[[^\]]*([^\x00-\x7f]|\[:)|\{\w+\.\.\w+\})").ok());

/// A glob for a name, or for several with slashes between. Its clones share whether it has matched.
#[derive(Clone, Debug)]
pub struct Pattern {
    text: String,
    glob: GlobMatcher,
    /// With only `*` and `?` as wildcards, so that the name `app[1].log` also leaves out that very file.
    literal: Regex,
    has_matched: Arc<AtomicBool>,
}

impl Pattern {
    /// # Errors
    /// Why the pattern is malformed.
    pub fn parse(text: &str) -> Result<Self, String> {
        let refusal =
            |why: &str| format!(r"{why}. For a bracket, a brace or a backslash in a name, write \ before it");
        if UNSUPPORTED.as_ref().is_some_and(|unsupported| unsupported.is_match(text)) {
            return Err(refusal("write a range as [0-9], and other choices as {ä,ö}"));
        }
        let names = text.trim_start_matches("./").trim_end_matches('/');
        let glob = GlobBuilder::new(names).literal_separator(true).empty_alternates(true).build();
        let literal = regex::escape(names).replace(r"\*", "[^/]*").replace(r"\?", "[^/]");
        Ok(Self {
            text: text.to_owned(),
            glob: glob.map_err(|error| refusal(&error.kind().to_string()))?.compile_matcher(),
            literal: Regex::new(&format!("^{literal}$")).map_err(|error| error.to_string())?,
            has_matched: Arc::default(),
        })
    }

    /// The pattern that matches only this name.
    #[must_use]
    pub fn escape(name: &str) -> String {
        name.chars()
            .flat_map(|char| r"\*?[]{}".contains(char).then_some('\\').into_iter().chain([char]))
            .collect()
    }

    /// Whether one of the patterns matches the last names of a path.
    #[must_use]
    pub fn any_ends(patterns: &[Self], path: &str) -> bool {
        // Each pattern is asked, so that each knows whether it has matched.
        patterns.iter().filter(|pattern| pattern.ends(path.trim_end_matches('/'))).count() > 0
    }

    /// Whether one of the patterns matches a file, or a folder above it.
    pub(super) fn any_covers(patterns: &[Self], path: &str) -> bool {
        let folders = path.match_indices('/').map(|(at, _)| &path[..at]);
        folders.chain([path]).filter(|path| Self::any_ends(patterns, path)).count() > 0
    }

    /// The pattern as it was given, if it has matched nothing so far.
    #[must_use]
    pub fn unmatched(&self) -> Option<&str> {
        (!self.has_matched.load(Ordering::Relaxed)).then_some(&self.text)
    }

    fn ends(&self, path: &str) -> bool {
        let mut ends = path.match_indices('/').map(|(at, _)| &path[at + 1..]).chain([path]);
        let is_match = ends.any(|end| self.glob.is_match(end) || self.literal.is_match(end));
        self.has_matched.fetch_or(is_match, Ordering::Relaxed);
        is_match
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn covers(pattern: &str, path: &str) -> bool {
        Pattern::any_covers(&[Pattern::parse(pattern).unwrap()], path)
    }

    #[test]
    fn a_pattern_matches_whole_names_and_all_below_them() {
        for (pattern, matched, other) in [
            ("?tmp*", "log/wtmp.1", "log/awtmp"),
            ("?tmp*", "btmp/a", "/tmp/a"),
            ("private.log.[0-9]", "logs/private.log.7", "logs/private.log.10"),
            ("a.[!0-9]", "a.x", "a.1"),
            ("*.{key,pem}", "etc/tls.pem", "etc/tls.crt"),
            ("a.log{,.1}", "a.log", "a.log.2"),
            ("app/**/debug.log", "x/app/a/b/debug.log", "web/a/debug.log"),
            ("./app/*.log/", "app/a.log", "app/a/b.log"),
            ("/var/log", "/var/log/a", "/srv/var/log/a"),
            ("M?rz", "März", "Mrz"),
            ("app[1].log", "app[1].log", "app[2].log"),
            ("{7F}*", "{7F}.log", "{7E}.log"),
        ] {
            assert!(covers(pattern, matched) && !covers(pattern, other), "{pattern}");
        }
    }

    #[test]
    fn a_malformed_pattern_is_refused() {
        for pattern in ["a.[0-9", "*.{key,pem", "a.[9-0]", "a.[[:digit:]]", "M[äa]rz", "a.{1..3}"] {
            assert!(Pattern::parse(pattern).is_err(), "{pattern}");
        }
    }

    proptest! {
        #[test]
        fn an_escaped_name_matches_its_file(name in r"[a1ä*?\[\]{},!\\-]{1,8}") {
            prop_assert!(covers(&Pattern::escape(&name), &name));
        }
    }
}
