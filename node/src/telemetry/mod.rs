//! Logs, traces, and notifications to the service manager.

mod logs;
mod moved_modules;
pub mod notify;
mod otlp;
mod traces;

pub use logs::{LogFormat, LogOptions, are_levels, init_logs, misspelled_level, set_levels};
pub use otlp::Sender;
pub use traces::{Collector, TraceSender};
