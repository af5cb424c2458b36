//! The endpoint for Redis clients.

mod cluster;
mod crowds;
mod destroyed;
mod errors;
mod frames;
mod limits;
mod listening;
mod monitoring;
mod namespaces;
mod overload;
mod proxied;
mod random;
mod regions;
pub mod same;
mod saves;
mod spring;
mod tracking;
