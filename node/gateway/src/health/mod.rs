//! The symptoms that endpoints record for health checks, and the findings and alerts that the checks produce. The checks
//! themselves are in the `sojourn` program.

mod alert_history;
mod callers;
mod dropped_logins;
mod figures;
mod finding;
mod symptoms;

pub use alert_history::{Alert, Alerts};
pub use callers::{CallerLoad, Callers, Tally};
pub use dropped_logins::DroppedLogins;
pub use figures::{Figure, Figures};
pub use finding::{Finding, Severity};
pub use symptoms::{Cause, CrossSlotScript, Failed, RefusedSave, Symptoms, Troubles};
