//! The forms in which libraries encode or seal the text of a session.

mod aes_cbc;
mod form;
mod sealed;
mod sealed_early;
mod sealed_layout;
mod sealed_web;
mod text;

pub use form::{Coding, Form};
pub(crate) use sealed::Derivation;
pub use sealed::Sealer;
pub(crate) use sealed_early::{EarlyKey, is_sealed as is_early_sealed};
pub use sealed_layout::{Layout, Parts};
pub(crate) use sealed_web::{WebKey, is_sealed as is_web_sealed};
pub use text::{Opened, open, seal};
