//! Which settings of a namespace let the loss of a region undo a logout, in the words of `doctor` and `region add`.

use sojourn_core::policy::{Consistency, LogoutAck, Policy};

/// A namespace whose logouts wait for no other region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogoutRisk {
    /// The namespace and the cause, as a sentence.
    pub text: String,
    /// The arguments of the `sojourn` command that removes the cause.
    pub arguments: String,
}

impl LogoutRisk {
    /// `None` if the namespace's logouts wait for another region, or all its writes do.
    pub fn of(name: &str, policy: &Policy) -> Option<Self> {
        let (cause, flags) = match (policy.consistency, policy.logout_ack) {
            _ if policy.ack_regions > 0 => return None,
            (Consistency::Strong | Consistency::Local, LogoutAck::Geo | LogoutAck::Users) => return None,
            (Consistency::Strong | Consistency::Local, LogoutAck::Local) => {
                ("`logout_ack = local`", "--logout-ack geo")
            }
            (Consistency::Bounded, LogoutAck::Geo | LogoutAck::Users) => {
                ("`consistency = bounded`", "--consistency strong")
            }
            (Consistency::Bounded, LogoutAck::Local) => {
                ("`consistency = bounded` and `logout_ack = local`", "--consistency strong --logout-ack geo")
            }
        };
        Some(Self {
            text: format!("Namespace {name} has {cause}, so the loss of a region can undo its logouts."),
            arguments: format!("namespace set {name} {flags}"),
        })
    }
}
