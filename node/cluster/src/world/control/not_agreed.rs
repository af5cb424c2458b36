//! What the control group answers when it does not agree.

use sojourn_core::control::ControlRefusal;

/// Why a change or a lease was not agreed on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAgreed {
    /// The control group refused it, for this reason.
    #[error(transparent)]
    Refused(ControlRefusal),
    /// No leader of the control group was found. A change may take effect all the same, if it was already on its way
    /// to a leader.
    #[error("no leader of the control group answers: more than half of the regions must be up and reach each other")]
    NoLeader,
    /// The group has no leader, but most of its voters answer.
    #[error("most regions answer, so they elect a leader of the control group by themselves, which takes some seconds")]
    HasQuorum,
    /// There is no control group yet.
    #[error(
        "the regions of this world have not all met yet, so nothing is agreed on: `world.regions` says whom to start"
    )]
    NotFounded,
}
