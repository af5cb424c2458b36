//! Changes that operators ask for through any node of any region. They are agreed on, or refused with the reason.

use super::{member::ControlMember, not_agreed::NotAgreed};
use crate::backend::Unavailable;
use sojourn_core::control::{ControlCommand, ControlOutcome};
use std::{sync::Arc, time::Duration};

/// How long a change waits until the regions have met, the world is founded and this region has joined it.
const JOIN_TIMEOUT: Duration = Duration::from_secs(4);

impl ControlMember {
    pub(crate) async fn change_as_asked(self: &Arc<Self>, wish: ControlCommand) -> Result<ControlOutcome, Unavailable> {
        self.until_joined().await.map_err(Unavailable::Undecided)?;
        match self.propose(wish).await {
            Ok(outcome) => Ok(outcome),
            Err(NotAgreed::Refused(refusal)) => Ok(ControlOutcome::Refused(refusal)),
            Err(error) => Err(Unavailable::Undecided(error.to_string())),
        }
    }

    /// Completes once this region has joined a world, or returns why it has not.
    pub(super) async fn until_joined(&self) -> Result<(), String> {
        let mut told = self.known.watch();
        if let Ok(Ok(_)) = tokio::time::timeout(JOIN_TIMEOUT, told.wait_for(Option::is_some)).await {
            return Ok(());
        }
        let unmet = self.directory.unreached();
        let complaint = self.complaint.lock().clone();
        Err(match complaint {
            _ if !unmet.is_empty() => unmet_text(&unmet),
            Some(complaint) => format!("the cluster rejected this region: {complaint}"),
            None => NotAgreed::NotFounded.to_string(),
        })
    }
}

/// The error text for regions that have given no valid answer yet, each with what was wrong with the answer it gave.
fn unmet_text(unmet: &[(String, Option<String>)]) -> String {
    let names: Vec<&str> = unmet.iter().map(|(name, _)| name.as_str()).collect();
    let wrong = unmet.iter().filter_map(|(name, wrong)| Some(format!("; {name} was rejected: {}", wrong.as_ref()?)));
    format!(
        "this change needs the cluster to be bootstrapped, and {} {} not connected yet: start {}, or correct \
         `world.regions` on every node{}",
        names.join(" and "),
        if names.len() == 1 { "has" } else { "have" },
        if names.len() == 1 { "it" } else { "them" },
        wrong.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_missing_is_named_with_what_to_do() {
        let (eu, apac) = (("eu".to_owned(), None), ("apac".to_owned(), Some("it is of another world".to_owned())));
        assert_eq!(
            unmet_text(std::slice::from_ref(&eu)),
            "this change needs the cluster to be bootstrapped, and eu has not connected yet: start it, or correct \
             `world.regions` on every node"
        );
        let both = unmet_text(&[eu, apac]);
        assert!(both.contains("eu and apac have not connected yet: start them"), "{both}");
        assert!(both.ends_with("; apac was rejected: it is of another world"), "{both}");
    }
}
