//! Regions and worlds of real processes: nodes that are started, watched, hurt and always ended.

mod binary;
mod region;
mod secured;
mod world;

pub use binary::{Profile, sojourn_binary};
pub use region::{Lead, Node, Region, RegionOptions};
pub use secured::{PASSWORD, SecuredRegion, USER};
pub use sojourn_test_kit::{
    Child, Launch, PATIENCE, Request, Response, Usage, context_switches, cpu_times, forget_peak, free_addresses,
    http_get, released, required, run, said, servers, skip, tool, until_done, usage, wait_until, workspace,
};
pub use world::World;
