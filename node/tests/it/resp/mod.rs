//! The endpoint for Redis clients.

mod cluster;
mod crowds;
mod destroyed;
mod frames;
mod listening;
mod monitoring;
mod namespaces;
mod proxied;
mod random;
pub mod same;
mod saves;
mod spring;
mod tracking;
