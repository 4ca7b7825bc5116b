//! The witnesses that a configuration names: whose key, and where.

use hyper::Uri;
use proof::cosignature::{Quorum, WITNESSES_MAX, WitnessKey};
use types::error::Result;

use super::{LedgerConfig, layers::invalid, url_secrets::hide};

/// A witness that is asked to cosign checkpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessAddress {
    /// What the witness signs with.
    pub key: WitnessKey,
    /// What its calls begin with, without a slash at the end.
    pub url: String,
}

impl LedgerConfig {
    /// All witnesses, in order.
    ///
    /// # Errors
    /// `InvalidConfig` with what is accepted.
    pub fn witnesses(&self) -> Result<Vec<WitnessAddress>> {
        let mut all = Vec::new();
        for (number, item) in (1..).zip(&self.witnesses) {
            let named = |why: &str| {
                invalid(format!(
                    "ledger.witnesses, entry {number}: {why}; expected \"KEY URL\", with the key from `scribe witness \
                     --print-key` and a URL such as http://HOST:PORT[/PATH]"
                ))
            };
            let (key, url) = item.trim().split_once(' ').ok_or_else(|| named("invalid format"))?;
            let key = key.parse().map_err(|error| named(&format!("{error}")))?;
            let url = url.trim().trim_end_matches('/');
            let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme().is_some() && uri.query().is_none());
            if uri.and_then(|uri| Some(uri.host()?.is_empty())).unwrap_or(true) {
                return Err(named(&format!("{:?} is not a URL", hide(url))));
            }
            all.push(WitnessAddress { key, url: url.to_owned() });
        }
        if all.len() > WITNESSES_MAX {
            return Err(invalid(format!(
                "ledger.witnesses: too many witnesses ({}); the maximum is {WITNESSES_MAX}",
                all.len()
            )));
        }
        if !all.is_empty() {
            let keys = all.iter().map(|witness| witness.key.clone()).collect();
            Quorum::new(keys, None).map_err(|error| invalid(format!("ledger.witnesses: {error}")))?;
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use proof::cosignature::WitnessSigner;

    use super::*;

    #[test]
    fn witnesses_are_a_key_and_a_url() {
        let key = |seed| WitnessSigner::from_seed("w", &[seed; 32]).unwrap().key().clone();
        let read =
            |items: &[String]| LedgerConfig { witnesses: items.to_vec(), ..Default::default() }.witnesses();
        let good = read(&[format!("{} http://h:1/w/", key(1)), format!(" {}  https://h", key(2))]).unwrap();
        assert_eq!(good[0], WitnessAddress { key: key(1), url: "http://h:1/w".into() });
        assert_eq!(good[1], WitnessAddress { key: key(2), url: "https://h".into() });
        for (bad, says) in [
            (vec![key(1).to_string()], "entry 1: invalid format"),
            (vec!["x http://h:1".into()], "entry 1: invalid verifier key"),
            (vec![format!("{} h:1", key(1))], "is not a URL"),
            (vec![format!("{} /w", key(1))], "is not a URL"),
            (vec![format!("{} http://h:1", key(1)), format!("{} http://h:2", key(1))], "given twice"),
        ] {
            let error = read(&bad).unwrap_err();
            assert!(error.message().contains(says), "{error:?}");
        }
    }
}
