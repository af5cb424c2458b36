//! The stores in which applications have kept their sessions so far. Each is read and written as the application's own
//! library does it, so that the application can go on using it, or go back to it.
//!
//! [`SessionStore`] is what a store has to offer, [`open`] connects to one by its settings. `codec` holds the forms in which
//! libraries encode or seal a session's text; every other module is one store.

// The drivers share helpers, some of which a build without all of them does not use.
#![cfg_attr(not(all(feature = "mongodb", feature = "redis", feature = "sql")), allow(dead_code, unused_imports))]

mod blocking;
mod clock;
pub mod codec;
mod error;
pub mod files;
mod limiter;
#[cfg(feature = "mongodb")]
pub mod mongo;
mod open;
#[cfg(feature = "redis")]
pub mod redis;
mod settings;
#[cfg(feature = "sql")]
mod sql;
mod store;

pub use error::StoreError;
pub use open::open;
pub use settings::{SETTINGS, Setting, StoreSettings};
pub use store::{Found, Health, ScanPage, SessionStore, StoredSession};
