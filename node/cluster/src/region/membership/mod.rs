//! The members of a region, and which replicas and leaderships each of them has.

pub(crate) mod clocks;
pub mod founding;
pub mod identity;
pub mod join;
pub(crate) mod leader_balance;
pub(crate) mod load;
pub(crate) mod members;
pub(crate) mod mint_keys;
pub mod rebalance;
pub mod rebuild;
pub mod recovery;
pub(crate) mod replicas;
