//! The forms in which connect-mongo keeps a session in its document. Each document is read in its own.

use super::object;
use crate::{
    StoreError, StoreSettings,
    codec::{Derivation, EarlyKey, Layout, Sealer, WebKey, is_early_sealed, is_web_sealed},
};
use mongodb::bson::Bson;
use std::sync::OnceLock;

/// What the field `session` of a document is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// JSON text.
    Text,
    /// An object.
    Object,
    /// JSON text that the option `crypto` sealed.
    Crypto,
    /// JSON text that the option `cryptoAdapter` sealed by WebCrypto.
    WebCrypto,
    /// JSON text that the option `secret` of version 3 sealed.
    Early,
}

impl Form {
    /// The form of a document's session, if it is one of them.
    pub fn of(session: &Bson) -> Option<Self> {
        match session {
            Bson::Document(_) => Some(Self::Object),
            Bson::String(text) if text.starts_with('{') => Some(Self::Text),
            Bson::String(text) if Layout::parse(text).is_some() => Some(Self::Crypto),
            Bson::String(text) if is_web_sealed(text) => Some(Self::WebCrypto),
            Bson::String(text) if is_early_sealed(text) => Some(Self::Early),
            _ => None,
        }
    }
}

/// Reads and writes all forms. Sealed ones take tens of milliseconds: use it on blocking threads.
pub struct Forms {
    /// The form of sessions that the store does not have yet.
    pub usual: Form,
    keys: Option<Keys>,
}

/// What the secret stands for in each sealed form.
struct Keys {
    secret: String,
    sealer: Sealer,
    web: OnceLock<Option<WebKey>>,
    early: OnceLock<Option<EarlyKey>>,
}

impl Keys {
    fn new(secret: String) -> Self {
        let sealer = Sealer::new(secret.clone(), Layout::Der, Derivation::Pbkdf2);
        Self { secret, sealer, web: OnceLock::new(), early: OnceLock::new() }
    }

    fn web(&self) -> Option<&WebKey> {
        self.web.get_or_init(|| WebKey::derive(&self.secret)).as_ref()
    }

    fn early(&self) -> Option<&EarlyKey> {
        self.early.get_or_init(|| EarlyKey::derive(&self.secret)).as_ref()
    }
}

impl Forms {
    /// What the settings say of new sessions, and the secret.
    ///
    /// # Errors
    /// They contradict each other, or the secret is not there.
    pub fn new(settings: &StoreSettings) -> Result<Self, StoreError> {
        let secret = settings.secret()?;
        let usual = match settings.get("library") {
            Some("webcrypto") if secret.is_some() => Form::WebCrypto,
            Some("webcrypto") => return Err(StoreError::no_secret()),
            Some("connect-mongo") | None if secret.is_some() => Form::Crypto,
            Some("connect-mongo") | None if settings.flag("stringify", true)? => Form::Text,
            Some("connect-mongo") | None => Form::Object,
            Some(other) => {
                let reason = format!("unknown library {other:?}: use connect-mongo or webcrypto");
                return Err(StoreError::setting("library", reason));
            }
        };
        Ok(Self { usual, keys: secret.map(Keys::new) })
    }

    /// The JSON text of a document's session.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub fn read(&self, session: &Bson) -> Result<String, &'static str> {
        let keys =
            || self.keys.as_ref().ok_or("it is encrypted: provide the secret with --secret-file or --secret-env");
        let opened = match (Form::of(session), session) {
            (Some(Form::Text), Bson::String(text)) => return Ok(text.clone()),
            (Some(Form::Object), Bson::Document(session)) => {
                return object::to_json(session).map_err(|_| "it contains a value that JSON cannot represent");
            }
            (Some(Form::Crypto), Bson::String(text)) => keys()?.sealer.open(text),
            (Some(Form::WebCrypto), Bson::String(text)) => keys()?.web().and_then(|key| key.open(text)),
            (Some(Form::Early), Bson::String(text)) => keys()?.early().and_then(|key| key.open(text)),
            _ => return Err("it is not JSON, an object or in a supported encrypted format"),
        };
        opened.ok_or("it was encrypted with a different secret or non-default options, or modified after encryption")
    }

    /// A session for a document that has `old` so far. `like` is that, or else the session of any document.
    ///
    /// # Errors
    /// The session is no JSON object, or the secret is missing.
    pub fn write(&self, json: &str, old: Option<&Bson>, like: Option<&Bson>) -> Result<Bson, StoreError> {
        let is_early = |form: &Form| *form == Form::Early && self.usual == Form::Crypto;
        let form = old.and_then(Form::of).or_else(|| like.and_then(Form::of).filter(is_early)).unwrap_or(self.usual);
        let keys = || self.keys.as_ref().ok_or_else(StoreError::no_secret);
        let sealed = match form {
            Form::Text => Some(json.to_owned()),
            Form::Object => {
                let object = object::from_json(json, old.and_then(Bson::as_document));
                return object.map(Bson::Document).map_err(|_| {
                    StoreError::Unfit(
                        "it is not a JSON object, but this collection stores sessions as objects".to_owned(),
                    )
                });
            }
            Form::Crypto => {
                let sealer = &keys()?.sealer;
                if let Some(like) = like.and_then(Bson::as_str).filter(|_| !sealer.has_opened()) {
                    sealer.open(like);
                }
                sealer.seal(json)
            }
            Form::WebCrypto => keys()?.web().and_then(|key| key.seal(json)),
            Form::Early => keys()?.early().and_then(|key| key.seal(json)),
        };
        sealed.map(Bson::String).ok_or_else(StoreError::no_random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mongodb::bson::Document;
    use serde_json::Value;
    use std::{fs, path::Path};

    fn forms(secret: Option<&str>) -> Forms {
        Forms { usual: Form::Crypto, keys: secret.map(|secret| Keys::new(secret.to_owned())) }
    }

    #[test]
    fn all_that_the_library_wrote_opens_to_the_same_fields() {
        let records =
            fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/records/connect-mongo")).expect("records");
        let mut sessions: Vec<(Option<Form>, Value)> = Vec::new();
        for record in records {
            let bson = fs::read(record.expect("a record").path()).expect("a record");
            let session = Document::from_reader(&*bson).expect("a document").remove("session").expect("a session");
            let json = forms(Some("squirrel")).read(&session).expect("a session");
            let mut fields: Value = serde_json::from_str(&json).expect("JSON");
            let cookie = fields.as_object_mut().and_then(|fields| fields.remove("cookie")).expect("a cookie");
            assert!(
                cookie["expires"].is_null()
                    || cookie["expires"].as_str().is_some_and(|date| date.starts_with("2036-12-17T14:59:1"))
            );

            let form = Form::of(&session);
            if matches!(form, Some(Form::Crypto | Form::WebCrypto)) {
                assert!(
                    forms(Some("Squirrel")).read(&session).is_err_and(|reason| reason.contains("a different secret"))
                );
                assert!(forms(None).read(&session).is_err_and(|reason| reason.contains("--secret-file")));
            }
            sessions.push((form, fields));
        }
        let of_form = |form| sessions.iter().filter(|(found, _)| *found == Some(form)).count();
        assert_eq!([Form::Text, Form::Object, Form::Crypto, Form::WebCrypto].map(of_form), [4, 2, 2, 1]);
        assert!(
            sessions.iter().all(|(_, fields)| *fields == sessions[0].1 && fields["big"] == 9_007_199_254_740_991_u64)
        );
    }

    #[test]
    fn new_sessions_are_sealed_as_earlier_versions_of_the_library_did() {
        const SECRET: Option<&str> = Some("Sq-Uirrel-42!");
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/records/connect-mongo-before-6");
        for name in ["3-secret", "4-kruptein-3.3", "5-kruptein-3.1.1"] {
            let bson = fs::read(directory.join(format!("{name}.bson"))).expect("a record");
            let theirs = Document::from_reader(&*bson).expect("a document").remove("session").expect("a session");
            let json = forms(SECRET).read(&theirs).expect(name);
            assert_eq!(serde_json::from_str::<Value>(&json).expect("JSON")["name"], "Zoë 漢字 😀");
            assert!(forms(Some("squirrel")).read(&theirs).is_err_and(|reason| reason.contains("a different secret")));

            let writer = forms(SECRET);
            let ours = writer.write(&json, None, Some(&theirs)).expect("sealed");
            assert_eq!((Form::of(&ours), forms(SECRET).read(&ours)), (Form::of(&theirs), Ok(json)));
            let has_learnt = writer.keys.is_some_and(|keys| keys.sealer.has_opened());
            assert_eq!(has_learnt, Form::of(&theirs) == Some(Form::Crypto));
        }
    }
}
