//! Values of Rust types.
//!
//! A value is stored as JSON (RFC 8259): it names its fields, so that a type may gain one with a default and still read
//! what was written before, and whoever reads the ledger by other means, over HTTP or in ten years, sees what it is.
//! Where size or speed count for more, encode the value yourself and store the bytes.

use serde::{Serialize, de::DeserializeOwned};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{Ledger, finite::FiniteNumbers};

impl Ledger {
    /// Gives a key the JSON of a value.
    ///
    /// # Errors
    /// [`Code::Malformed`] when the value cannot be written as JSON, such as a map whose keys are no strings, an
    /// infinite number or NaN; else as [`Ledger::put`].
    pub fn put_typed<T: Serialize + ?Sized>(&self, key: impl AsRef<[u8]>, value: &T) -> Result<Seq> {
        let bytes =
            value.serialize(FiniteNumbers).and_then(|()| serde_json::to_vec(value)).map_err(|error| {
                Error::new(Code::Malformed, format!("the value cannot be written as JSON: {error}"))
            })?;
        self.put(key, bytes)
    }

    /// The value of a key as it was given to [`Ledger::put_typed`]; `None` when it was never written or is
    /// deleted.
    ///
    /// # Errors
    /// [`Code::Malformed`] when the value is not the JSON of a `T`: read it with [`Ledger::get`]; else as
    /// [`Ledger::get`].
    pub fn get_typed<T: DeserializeOwned>(&self, key: impl AsRef<[u8]>) -> Result<Option<T>> {
        let key = key.as_ref();
        let Some(bytes) = self.get(key)? else { return Ok(None) };
        serde_json::from_slice(&bytes).map(Some).map_err(|error| {
            let wanted = std::any::type_name::<T>();
            let key = String::from_utf8_lossy(key);
            let why = format!(
                "the value of {key:?} is not valid JSON for {wanted} ({error}): read its bytes with get"
            );
            Error::new(Code::Malformed, why)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_read_back_bit_for_bit() {
        let ledger = Ledger::temp().unwrap();
        let prices = Vec::from_iter((0..10_000).map(|cents| f64::from(cents) / 100.0 * 1.19));
        ledger.put_typed("prices", &prices).unwrap();
        assert!(ledger.get_typed("prices").unwrap() == Some(prices));
        proptest!(ProptestConfig::with_cases(16), |(numbers: Vec<(f64, f32, i128)>)| {
            ledger.put_typed("numbers", &numbers).unwrap();
            let read: Vec<(f64, f32, i128)> = ledger.get_typed("numbers").unwrap().unwrap();
            let bits = |(double, single, whole): (f64, f32, i128)| (double.to_bits(), single.to_bits(), whole);
            prop_assert!(read.into_iter().map(bits).eq(numbers.into_iter().map(bits)));
        });
    }

    #[test]
    fn a_number_that_json_lacks_is_refused_wherever_it_is() {
        #[derive(Serialize)]
        enum Holder {
            Optional(Option<f32>),
            Pair(u8, f64),
            Nested { by_name: BTreeMap<&'static str, Vec<f64>> },
        }
        let ledger = Ledger::temp().unwrap();
        for number in [f64::INFINITY, f64::NEG_INFINITY, f64::NAN] {
            let by_name = [("a", vec![1.0, number])].into();
            for value in
                [Holder::Optional(Some(number as f32)), Holder::Pair(1, number), Holder::Nested { by_name }]
            {
                assert_eq!(ledger.put_typed("key", &value).unwrap_err().code(), Code::Malformed);
            }
        }
        assert_eq!(ledger.get("key").unwrap(), None);
        ledger.put_typed("key", &Holder::Optional(None)).unwrap();
    }
}
