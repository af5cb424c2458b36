//! What is known of a world's health, and the form of what is found in it.
//!
//! Nothing is judged here. The program has one [`Judge`]: `sojourn doctor` gives it what the nodes tell, and each node what it sees
//! of its region.

mod alert_history;
mod callers;
mod figures;
mod finding;
mod seen;
mod symptoms;

pub use alert_history::Alert;
pub(crate) use alert_history::Alerts;
pub use callers::CallerLoad;
pub(crate) use callers::{Callers, Tally};
pub use figures::{Figure, Figures};
pub use finding::{Finding, Severity};
pub use seen::{Backup, Seen, SeenNode, SeenRegion};
pub use symptoms::{Cause, Failed, RefusedSave, Symptoms, Troubles};

/// Finds all that is unwell.
pub type Judge = fn(&Seen) -> Vec<Finding>;
