//! Shows what Sojourn survives and how fast it is.

pub mod compare;
pub mod examples;
pub mod faults;
pub mod figures;
pub mod fuzz;
pub mod load;
pub mod migration;
pub mod overload;
pub mod peers;
pub mod scale;
pub mod scenario;
pub mod sites;
pub mod upgrade;
pub mod users;
pub mod world;
