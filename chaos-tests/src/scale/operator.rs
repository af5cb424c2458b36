//! How an operator has a node leave its region.

use crate::figures::tell;
use serde::Serialize;
use sojourn_admin::api::{Drain, Group, Remove, Status};
use sojourn_test_kit::{
    client::admin::{self, place},
    cluster::Region,
};
use std::time::{Duration, Instant};

/// How often it is said what a node that leaves still has.
const TELL_EVERY: Duration = Duration::from_secs(10);

/// Moves everything away from the node at `position`, stops it, and has the region forget it. Says how far that is.
pub(super) fn leave(region: &mut Region, position: usize, wait_max: Duration) -> anyhow::Result<()> {
    let node = format!("{}-{position}", region.name());
    let began = Instant::now();
    post(region, "/v1/members/drain", &Drain { node: node.clone(), draining: true }, wait_max)?;
    let mut told = began;
    let is_empty = |status: &Status| {
        if told.elapsed() >= TELL_EVERY {
            told = Instant::now();
            let votes = |group: &&Group| group.replicas.iter().any(|replica| replica.votes && replica.node == node);
            let left: Vec<String> = status.groups.iter().filter(votes).map(place).collect();
            tell(&format!("  {node} still has a vote where {}", left.join(", ")));
        }
        let member = status.members.iter().find(|member| member.node == node);
        member.is_some_and(|member| member.votes_in.is_empty() && member.leads.is_empty())
    };
    region.until(&format!("{node} to have nothing left"), wait_max, is_empty)?;
    tell(&format!("  {node} has nothing left after {:.1} s", began.elapsed().as_secs_f64()));
    region.shut_down(position)?;
    tell(&format!("  {node} has ended after {:.1} s", began.elapsed().as_secs_f64()));
    post(region, "/v1/members/remove", &Remove { node, force: false }, wait_max)
}

/// Asks the first node, which never leaves.
fn post(region: &Region, path: &str, body: &impl Serialize, wait_max: Duration) -> anyhow::Result<()> {
    let json = serde_json::to_string(body)?;
    admin::request("POST", path, &json).until_done(region.first().http, wait_max).map(drop)
}
