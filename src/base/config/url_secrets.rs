//! Keeps the credentials that people write into URLs out of messages, logs and printed settings.

use std::borrow::Cow;

use super::{kind::Value, schema::Key};

/// Settings whose values may look like URLs with a password, and are names or grants.
const NAMES: [&str; 4] =
    ["ledger.origin", "security.auth.certificates", "security.auth.subjects", "security.oidc.groups"];

/// A URL with `***` for its user, password and query.
///
/// The text need not be valid, since most are shown because they are not: it may lack the scheme, and a password may have
/// any character unescaped. In doubt, too much is hidden.
#[must_use]
pub fn hide(url: &str) -> Cow<'_, str> {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    let has_user = |before: &str| before.contains(':') || !(scheme.is_empty() || before.contains('/'));
    let (user, rest) = match rest.rsplit_once('@').filter(|(before, _)| has_user(before)) {
        // The `@` may be part of a query.
        Some((before, _)) if before.contains('?') => return format!("{scheme}***").into(),
        Some((_, host)) => ("***@", host),
        None => ("", rest),
    };
    match rest.split_once('?').filter(|_| !scheme.is_empty()) {
        Some((place, _)) => format!("{scheme}{user}{place}?***").into(),
        None if user.is_empty() => url.into(),
        None => format!("{scheme}{user}{rest}").into(),
    }
}

/// The same URL without its user and password. An invalid URL, in which it is unclear where the host begins, stays as it is.
#[must_use]
pub fn without_user(url: &str) -> Cow<'_, str> {
    let stripped = url.split_once("://").and_then(|(scheme, rest)| {
        let (user, host) = rest.rsplit_once('@')?;
        (!user.contains(['/', '?', '#'])).then(|| format!("{scheme}://{host}"))
    });
    stripped.map_or(url.into(), Cow::Owned)
}

impl Key {
    /// A value of this setting as TOML, with the credentials in its URLs hidden.
    #[doc(hidden)]
    #[must_use]
    pub fn shown(&self, value: &Value) -> String {
        let shown = |text: &String| {
            let is_url = text.contains("://") || self.name.ends_with(".endpoint");
            if is_url && !NAMES.contains(&self.name) { hide(text).into_owned() } else { text.clone() }
        };
        self.kind.write(&match value {
            Value::Text(text) => Value::Text(shown(text)),
            Value::List(items) => Value::List(items.iter().map(shown).collect()),
            other => other.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_credentials_are_hidden() {
        for (url, shown) in [
            ("https://ann:pw@s3.example:9000/a", "https://***@s3.example:9000/a"),
            ("https://token@s3.example", "https://***@s3.example"),
            ("ann:pw@s3.example:9000", "***@s3.example:9000"),
            ("KEY http://ann:pw@w.example/?token=t", "KEY http://***@w.example/?***"),
            ("http://w.example:1/?as=ann@example&token=t", "http://***"),
        ] {
            assert_eq!(hide(url), shown);
        }
        for plain in ["", "http://[::1]:9000/a", "https://w.example/@ann", "ann@example.org", "what?"] {
            assert_eq!((hide(plain), without_user(plain)), (plain.into(), plain.into()));
        }
    }

    proptest! {
        #[test]
        fn no_part_of_a_password_is_shown(password in "[XYZ0-9:/?#@%=, ]{1,12}", path in "(/[a-z@]{0,3})?") {
            let url = format!("https://ann:{password}@s3.example{path}");
            prop_assert!(!hide(&url).contains(|c: char| "XYZ".contains(c)), "{}", hide(&url));
            let stripped = without_user(&url);
            prop_assert!(stripped == url || stripped == format!("https://s3.example{path}"), "{}", stripped);
        }
    }
}
