//! Saves that keep what others have changed: `concurrent_saves = "merge"`.
//!
//! Session libraries read a session when a request begins, and write all of it when the request ends. Of two requests at the
//! same time, the later one then undoes what the earlier one has changed. Here a save changes only the top-level fields that its
//! client has changed since it read the session.
//!
//! For that it must be known what the client had read, and watching it does not tell. All requests of an application share a
//! connection or a pool, and the same commands may mean either: after the answers `{}`, `{}`, a `SET {"a":1}` and the answer
//! `{"a":1}`, does `SET {"b":1}` come from the second request, which has never seen `a`, or from the third, which has removed it?
//! A guess would lose a change or undo one, the latter even if requests follow each other. So clients carry the answer
//! themselves: what they read has one field more, a [`note`], and their libraries send it back with the rest. It is never
//! stored. So a session may be read at one node and saved at another, and a request may take its time. Only for clients that save
//! a session repeatedly there is a [`memory`].
//!
//! A [`save`] is written at once, on condition that the session still is what the client had read. That is the usual case, and
//! costs no more than a plain `SET`. Otherwise it is [merged](merge) with what the session is by then.
//!
//! A session that has ended since is not written. A `SET` creates sessions, but this client had read one, and would bring back
//! what a logout has ended, whatever `after_destroy` says of ids that are used again. It is told null, Redis's word for a `SET` whose
//! condition is not met. An error would make `express-session` report a failure for every request that crosses a logout.

mod marks;
mod memory;
mod merge;
mod note;
mod object;
mod save;

pub use memory::Saves;
pub use note::{NOTE, Notes, without_note};
pub use save::{SetOptions, plan};
