#![doc = include_str!("../README.md")]
//!
//! ## Without a web framework
//!
//! A [`Client`] connects to any node, routes each request to the shard leader, and retries failed calls.
//!
//! ```no_run
//! use sojourn_client::{Client, NewSession, Patch};
//!
//! # async fn example() -> Result<(), sojourn_client::Error> {
//! let client = Client::connect(["127.0.0.1:7400"]).await?;
//! let created = client.create(NewSession::new().field("cart", "3 apples")).await?;
//! client.patch(&created.id, Patch::new().set("theme", "dark")).await?;
//! let session = client.get(&created.id).await?.expect("it was just created");
//! assert_eq!(session.text("cart"), Some("3 apples"));
//! # Ok(())
//! # }
//! ```
//!
//! Every write carries a request id, which makes retries idempotent through any node, except across a region failover.
//! Each call has a deadline ([`Builder::deadline`]), within which the client skips unresponsive nodes. See [`Client`]
//! for consistency guarantees, [`Error`] for error handling and [`Builder`] for all options.

mod address;
mod answering;
mod builder;
mod calls;
mod client;
mod clock;
mod error;
mod id;
mod link;
mod listing;
mod login;
mod map;
mod memory;
mod moves;
mod near;
mod nodes;
mod observe;
mod pipeline;
mod reads;
mod region;
mod regions;
mod requests;
pub mod retry;
#[cfg(feature = "axum")]
mod revocations;
mod seal;
mod session;
#[cfg(any(feature = "actix-session", feature = "tower-sessions"))]
mod stores;
mod token;
mod user_sessions;
mod watch;
#[cfg(feature = "axum")]
pub mod web;
mod write;
mod wrong_ports;

pub use builder::Builder;
pub use client::Client;
pub use error::{Error, Reason};
pub use id::SessionId;
pub use listing::{Filter, Listing};
pub use memory::MemoryStore;
pub use observe::Call;
pub use reads::Read;
pub use seal::Seal;
pub use session::{Created, Expiry, Login, Owner, Revoked, RevokedEverywhere, Session, Total, Version, Written};
#[cfg(any(feature = "actix-session", feature = "tower-sessions"))]
pub use stores::SojournStore;
pub use token::{BadToken, Token};
pub use user_sessions::{EndCause, UserSession};
pub use watch::{Change, ChangeKind, Changes, Event};
pub use write::{NewSession, Patch, Put};
