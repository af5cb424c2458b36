//! How operators read and write durations, sizes, bytes and settings. Flags, tables and JSON share this notation.

mod bytes;
mod duration;
mod policy;
mod settings;
mod size;

pub use bytes::{escape, printable, unescape};
pub use duration::{about, parse_duration, show_duration};
pub use policy::{Setting, SettingError, change};
pub use settings::SETTINGS;
pub use size::{about_bytes, parse_size, show_size};

/// The name of the namespace that is created when a Redis client selects a database that has none.
pub fn numbered_name(database: u32) -> String {
    format!("db{database}")
}
