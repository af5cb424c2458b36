//! Sessions for [axum](https://docs.rs/axum) and [tower](https://docs.rs/tower): one layer gives every handler the
//! visitor's session.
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
//! - A cookie that is forged, foreign or of a session that has ended is the same as none: there is no session, and the
//!   first value that is inserted begins one.
//! - A response gets a `Set-Cookie` only if the browser must learn something: after the session has begun, at login and
//!   logout. After a write it also gets a mark of what was written, for ten seconds, by which the next request sees it
//!   in whatever region.
//! - What cannot be saved is not passed over. If the handler's response claims success, it is replaced by a line of text:
//!   503 if the store cannot be reached or the namespace is full, 409 if the user logged in or out while the request was
//!   under way, 401 if the user was logged out everywhere while logging in, 500 if a value is too large or another mistake
//!   of the application. A response that already is an error stays. Both carry the [`SessionError`] in their extensions,
//!   where an outer layer finds it to show a page of its own.
//! - A session that is used is touched once a tenth of its time without use is over, at most once a minute, after the
//!   response.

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
