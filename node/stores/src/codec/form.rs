//! What a library does to the JSON of a session before a store gets it, as the setting `codec` names it.

use crate::{StoreError, StoreSettings};

/// How JSON becomes text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Coding {
    /// As it is.
    #[default]
    Json,
    /// In base64.
    Base64,
    /// Compressed by zlib, which Node.js calls deflate, in base64.
    Deflate,
    /// Compressed by gzip, in base64.
    Gzip,
    /// Encrypted with AES-256-CBC.
    Aes,
}

/// A form of text. The default is that of plain JSON, and of everything that is opaque here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Form {
    /// A word with a colon that comes first, such as `b64:`; often there is none.
    pub marker: String,
    /// What follows.
    pub coding: Coding,
}

/// The longest marker, with its colon. An initialisation vector in hexadecimal digits is longer.
const MARKER_BYTES_MAX: usize = 24;

/// How many bytes at the beginning of a text are a marker.
pub(super) fn marker_bytes(text: &[u8]) -> usize {
    let word =
        text.iter().take(MARKER_BYTES_MAX).take_while(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte));
    match word.count() {
        word if word > 0 && word < MARKER_BYTES_MAX && text.get(word) == Some(&b':') => word + 1,
        _ => 0,
    }
}

impl Form {
    /// The form that the setting `codec` names: a coding, or a marker and a coding as in `b64:base64`. Without the setting,
    /// what a store holds is not touched.
    ///
    /// # Errors
    /// There is no such coding, or it needs a secret and there is none.
    pub fn of(settings: &StoreSettings) -> Result<Option<Self>, StoreError> {
        let Some(name) = settings.get("codec") else { return Ok(None) };
        let wrong = |reason: &str| Err(StoreError::setting("codec", reason));
        let (marker, coding) = name.split_at(name.rfind(':').map_or(0, |colon| colon + 1));
        let coding = match coding.to_ascii_lowercase().as_str() {
            "json" => Coding::Json,
            "base64" => Coding::Base64,
            "deflate" => Coding::Deflate,
            "gzip" => Coding::Gzip,
            "aes" => Coding::Aes,
            _ => return wrong(&format!("unknown encoding {name:?}: use json, base64, deflate, gzip or aes")),
        };
        if marker_bytes(marker.as_bytes()) != marker.len() {
            return wrong(&format!("invalid marker {marker:?}: use one short word and a colon, as in b64:base64"));
        }
        if coding == Coding::Aes && settings.secret()?.is_none() {
            return wrong("aes requires the secret that encrypts the sessions: set --secret-file or --secret-env");
        }
        Ok(Some(Self { marker: marker.to_owned(), coding }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::settings;

    fn form(codec: &str) -> Result<Option<Form>, StoreError> {
        Form::of(&settings(&[("url", "redis://c"), ("codec", codec)]).expect("settings"))
    }

    #[test]
    fn a_codec_may_have_a_marker() {
        let with = |marker: &str, coding| Ok(Some(Form { marker: marker.to_owned(), coding }));
        assert_eq!(form(""), Ok(None));
        assert_eq!(form("JSON"), with("", Coding::Json));
        assert_eq!(form("b64:base64"), with("b64:", Coding::Base64));
        assert_eq!(form("compressed:deflate"), with("compressed:", Coding::Deflate));
        for wrong in ["zip", "b64:", ":base64", "a:b:base64", "two words:json", "aes"] {
            assert!(form(wrong).is_err(), "{wrong}");
        }
    }
}
