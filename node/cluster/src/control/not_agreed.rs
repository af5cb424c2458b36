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
    #[error(
        "no leader of the control group is reachable: more than half of the regions must be up and able to reach \
         each other"
    )]
    NoLeader,
    /// The group has no leader, but most of its voters answer.
    #[error(
        "a majority of regions is reachable, so the control group will elect a leader automatically within seconds"
    )]
    HasQuorum,
    /// There is no control group yet.
    #[error(
        "the cluster has not bootstrapped because its regions have not all connected yet: start every region listed \
         in `world.regions`"
    )]
    NotFounded,
    /// A failback was not proposed, because it would take long.
    #[error("the region has not caught up with its acting primary yet, and requests would fail until it has")]
    Lagging,
    /// A failback was not proposed, because the region would not take over.
    #[error("the region is unreachable, so a failback would leave its sessions without a primary")]
    Unreachable,
}
