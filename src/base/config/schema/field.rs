//! Converts between a setting's [`Value`] and the type of the field that holds it.

use std::{path::PathBuf, time::Duration};

use crate::config::{
    Compression, LogFormat, Secret, Secrets, ServerSideEncryption, WalCompression, WalIo, kind::Value,
};

/// The value in a field of `Config`, in and out.
pub(super) trait Field {
    fn put(&mut self, value: &Value);
    fn get(&self) -> Value;
}

macro_rules! integer_fields {
    ($($int:ty),+) => {$(
        impl Field for $int {
            fn put(&mut self, value: &Value) {
                if let Value::Int(number) = value {
                    *self = <$int>::try_from(*number).unwrap_or(<$int>::MAX);
                }
            }

            fn get(&self) -> Value {
                Value::Int(*self as u64)
            }
        }
    )+};
}
integer_fields!(u8, u16, u32, u64, usize);

/// A number that is not set is an empty text.
impl Field for Option<u64> {
    fn put(&mut self, value: &Value) {
        *self = if let Value::Int(number) = value { Some(*number) } else { None };
    }

    fn get(&self) -> Value {
        self.map_or(Value::Text(String::new()), Value::Int)
    }
}

impl Field for bool {
    fn put(&mut self, value: &Value) {
        if let Value::Bool(flag) = value {
            *self = *flag;
        }
    }

    fn get(&self) -> Value {
        Value::Bool(*self)
    }
}

impl Field for Duration {
    fn put(&mut self, value: &Value) {
        if let Value::Duration(duration) = value {
            *self = *duration;
        }
    }

    fn get(&self) -> Value {
        Value::Duration(*self)
    }
}

impl Field for String {
    fn put(&mut self, value: &Value) {
        if let Value::Text(text) = value {
            self.clone_from(text);
        }
    }

    fn get(&self) -> Value {
        Value::Text(self.clone())
    }
}

impl Field for Vec<String> {
    fn put(&mut self, value: &Value) {
        if let Value::List(items) = value {
            self.clone_from(items);
        }
    }

    fn get(&self) -> Value {
        Value::List(self.clone())
    }
}

impl Field for Secret {
    fn put(&mut self, value: &Value) {
        if let Value::Text(text) = value {
            *self = Self::new(text.clone());
        }
    }

    fn get(&self) -> Value {
        Value::Text(self.expose().into())
    }
}

impl Field for Secrets {
    fn put(&mut self, value: &Value) {
        if let Value::List(items) = value {
            *self = items.clone().into();
        }
    }

    fn get(&self) -> Value {
        Value::List(self.expose().to_vec())
    }
}

impl Field for PathBuf {
    fn put(&mut self, value: &Value) {
        if let Value::Text(text) = value {
            *self = text.into();
        }
    }

    fn get(&self) -> Value {
        Value::Text(self.to_string_lossy().into_owned())
    }
}

impl Field for WalIo {
    fn put(&mut self, value: &Value) {
        if let Value::Text(name) = value {
            *self = match &name[..] {
                "direct" => Self::Direct,
                "buffered" => Self::Buffered,
                "uring" => Self::Uring,
                _ => Self::Auto,
            };
        }
    }

    fn get(&self) -> Value {
        let name = match self {
            Self::Auto => "auto",
            Self::Direct => "direct",
            Self::Buffered => "buffered",
            Self::Uring => "uring",
        };
        Value::Text(name.into())
    }
}

impl Field for WalCompression {
    fn put(&mut self, value: &Value) {
        if let Value::Text(name) = value {
            *self = match &name[..] {
                "on" => Self::On,
                "off" => Self::Off,
                _ => Self::Auto,
            };
        }
    }

    fn get(&self) -> Value {
        let name = match self {
            Self::Auto => "auto",
            Self::On => "on",
            Self::Off => "off",
        };
        Value::Text(name.into())
    }
}

impl Field for Compression {
    fn put(&mut self, value: &Value) {
        if let Value::Text(name) = value {
            *self = match &name[..] {
                "best" => Self::Best,
                "off" => Self::Off,
                _ => Self::Fast,
            };
        }
    }

    fn get(&self) -> Value {
        let name = match self {
            Self::Fast => "fast",
            Self::Best => "best",
            Self::Off => "off",
        };
        Value::Text(name.into())
    }
}

impl Field for ServerSideEncryption {
    fn put(&mut self, value: &Value) {
        if let Value::Text(name) = value {
            *self = match &name[..] {
                "AES256" => Self::Aes256,
                "aws:kms" => Self::Kms,
                _ => Self::Off,
            };
        }
    }

    fn get(&self) -> Value {
        let name = match self {
            Self::Off => "off",
            Self::Aes256 => "AES256",
            Self::Kms => "aws:kms",
        };
        Value::Text(name.into())
    }
}

impl Field for LogFormat {
    fn put(&mut self, value: &Value) {
        if let Value::Text(name) = value {
            *self = if name == "json" { Self::Json } else { Self::Text };
        }
    }

    fn get(&self) -> Value {
        Value::Text(if *self == Self::Json { "json" } else { "text" }.into())
    }
}
