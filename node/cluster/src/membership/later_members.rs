//! Finds the members that have joined while this node was away. The region's log has them, but one of them may be its leader, whose
//! connections this node refuses until it knows it.
//!
//! A caller's own word is not enough: after `sojourn recover`, it may belong to the part of the region that was given up.

use super::join::ask;
use crate::rpc::messages::join::{JoinAnswer, JoinQuestion};
use futures::future::join_all;
use sojourn_consensus::peers::{Enquiry, Identity, Roster};
use std::time::Duration;

/// The shortest pause between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(500);

/// Asks the known members whenever `roster` has refused a possible later one, and never returns. A node that has not yet applied
/// its own join also asks the address that it `joined` through.
pub async fn discover(enquiry: &dyn Enquiry, roster: &Roster, this: &Identity, joined: Option<String>) {
    loop {
        let mut addresses = roster.until_outdated().await;
        addresses.extend(joined.clone().filter(|_| roster.predates(this.node)));
        let questions = addresses.into_iter().map(|address| async move {
            if let Ok(JoinAnswer::Whereabouts(told)) = ask(enquiry, &address, &JoinQuestion::Whereabouts).await
                && (told.world, &told.region.1) == (roster.world(), &this.region)
            {
                roster.expect_later(told.nodes);
            }
        });
        join_all(questions).await;
        tokio::time::sleep(PAUSE).await;
    }
}
