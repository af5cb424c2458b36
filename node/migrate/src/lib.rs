//! Moves the sessions of a namespace from another store to Sojourn and back, phase by phase.
//!
//! [`sojourn_core::migration`] decides about the phases. Here is what carries them out: [`SessionMover`] serves the sessions of
//! the shards that a node leads, and [`Migrations`] is what operators ask. Whichever store answers, it has every acknowledged
//! write. A session that the other store may lack is noted in the same log entry as the write, and the note stays until that
//! store has been brought in line. So nothing has to be remembered in memory, and a crash loses nothing.

mod answering;
mod conversion;
mod copying;
mod dispatch;
mod driver;
mod forgetting;
mod holding;
mod locating;
mod locks;
mod logging_out;
mod migrations;
mod mover;
mod old_store;
mod other_stores;
mod primary;
mod progress;
pub mod questions;
mod recent_writes;
mod reconciling;
mod relaying;
mod store_failover;
mod store_tasks;
mod survey;
mod unreadable;

pub use migrations::{MigrationError, MigrationStatus, Migrations, Start};
pub use mover::SessionMover;
pub use old_store::SimulatedStores;
pub use progress::Progress;
pub use sojourn_stores::{SETTINGS, Setting};
pub use survey::StoreStatus;
pub use unreadable::{UnreadableEntry, UnreadablePage};
