//! Session middleware for [axum](https://docs.rs/axum) and [tower](https://docs.rs/tower). One layer gives every
//! handler the visitor's session.
//!
//! ```no_run
//! use axum::{Router, routing::get};
//! use sojourn_client::{
//!     Client,
//!     web::{Session, SessionError, SojournLayer},
//! };
//!
//! async fn greet(session: Session) -> Result<String, SessionError> {
//!     let name: Option<String> = session.get("name").await?;
//!     Ok(format!("Hello, {}!", name.as_deref().unwrap_or("stranger")))
//! }
//!
//! # async fn example() -> Result<(), sojourn_client::Error> {
//! let client = Client::connect(["127.0.0.1:7400"]).await?;
//! let app: Router = Router::new().route("/", get(greet)).layer(SojournLayer::new(client));
//! # Ok(())
//! # }
//! ```
//!
//! - A cookie that is forged, was not issued for this namespace or names an expired or deleted session is ignored. The
//!   first inserted value creates a new session.
//! - The session cookie is set only when it changes: at session creation, login and logout. After a write, a second
//!   cookie carries a consistency token for ten seconds, so that the next request reads that write in any region.
//! - Failed saves are never silent. A successful response is replaced by a short text with an error status: 503 if the
//!   store is unreachable or the namespace is over quota, 409 if the user logged in or out during the request, 401 if
//!   the user was revoked during a login, and 500 for application errors such as an oversized value. An error response
//!   from the handler is kept. Both carry the [`SessionError`] in their extensions, so an outer layer can render its
//!   own page.
//! - Using a session extends its idle timeout in the background, once a tenth of that timeout or one minute has passed,
//!   whichever is shorter.

mod account;
mod cookie;
mod debug;
mod degraded;
mod devices;
mod error;
mod farewell;
mod flash;
mod forms;
mod kept;
mod layer;
mod session;
mod shared;
mod state;
mod testing;
mod turns;

pub use cookie::SameSite;
pub use degraded::{Degraded, Recovery};
pub use devices::Device;
pub use error::SessionError;
pub use layer::{SojournLayer, WithSessions};
pub use session::Session;
