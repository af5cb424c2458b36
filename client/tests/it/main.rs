//! The client crate against regions of three nodes, in this process and as processes of their own.

mod areas;
mod bounds;
mod browser;
mod calls;
mod failover;
mod logins;
mod many;
mod memory;
mod namespaces;
mod near;
mod outage;
mod pipeline;
mod raw;
mod region;
mod regions;
mod shifts;
mod stores;
mod tokens;
mod travel;
mod visits;
mod watching;
mod web;
mod world;
mod wrong_ports;
