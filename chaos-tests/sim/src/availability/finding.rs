//! What the oracles can find.

use super::request::{Exposure, Request};
use std::fmt;

#[derive(Clone, Copy, Debug)]
pub enum Symptom<'a> {
    /// A request failed, or took too long, and no fault explains it.
    Unserved(&'a Request, Exposure),
    /// A request waited for long behind one that needs a faulty region.
    BlockedConnection,
    /// A user did not read their own last write.
    LostWrite,
    /// A read showed an older value than an earlier one.
    NonMonotonicRead,
    /// A read showed one write of a transaction, and a later one lacked the other.
    TornTransaction,
    /// Pipelined commands on one key took effect in another order.
    ReorderedPipeline,
    /// The holder of a lock did not see what the previous one wrote.
    UnlockBeforeWrite,
    TwoLockHolders,
    /// A rate limiter lost a call, or counted one twice.
    WrongCount,
    /// Data that one user writes lacks an acknowledged write, or shows a refused one or a part of one.
    WrongData,
    /// A write that raced with no other was refused, and not for an outage.
    NeedlessRefusal,
    /// A session exists after an acknowledged logout.
    UndoneLogout,
    /// A session that nobody has ended is gone.
    ForcedLogout,
    /// A user has more sessions than the limit, long after the last login.
    LimitExceeded,
    /// A region was failed over that was healthy, or only briefly away.
    NeedlessFailover,
    /// A failover waited for longer than the lease.
    LeaseOverrun,
    /// The status of a region, given here, does not match the fault.
    WrongStatus(&'a str),
    /// The control group takes a lost node or region for reachable, or a healthy one for lost.
    WrongReachability,
}

impl fmt::Display for Symptom<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unserved(request, exposure) => {
                let how = if request.error.is_some() { "failed" } else { "slow" };
                write!(f, "{how} {:?} ({exposure:?})", request.operation)
            }
            Self::WrongStatus(state) => write!(f, "WrongStatus({state:?})"),
            other => write!(f, "{other:?}"),
        }
    }
}
