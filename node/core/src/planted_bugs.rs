//! Bugs that tests plant on purpose. A check that has never failed proves nothing: each of these is one way in which a session store
//! was wrong, or could have been, and some oracle of the simulation must notice it.

/// Which bugs are planted; none by default. A program that is built without the feature `planted-bugs` has no code for any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PlantedBugs(u128);

impl PlantedBugs {
    /// Whether this one is.
    #[inline]
    pub fn has(self, bug: Bug) -> bool {
        cfg!(any(test, feature = "planted-bugs")) && self.0 & (1 << bug as u8) != 0
    }

    /// These bugs.
    pub fn of(bugs: impl IntoIterator<Item = Bug>) -> Self {
        Self(bugs.into_iter().fold(0, |all, bug| all | (1 << bug as u8)))
    }
}

/// What can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The log acknowledges an operation after the write, before the sync.
    AcknowledgeBeforeSync,
    /// The log treats a failed sync as successful and continues.
    GoOnAfterFailedSync,
    /// Recovery keeps whatever it can read of a torn last frame, without checking checksums.
    KeepTornTail,
    /// The cursor of a change stream is logged in a different entry than the changes it covers.
    CursorApartFromData,
    /// A checkpoint stores an applied index that does not belong to the data beside it.
    AppliedApartFromData,
    /// An update of a session that no longer exists creates it again.
    UpdateCreates,
    /// Replicas decide expiry by their own clocks instead of by the leader's timestamps.
    ExpiryByLocalClock,
    /// A leader answers reads without confirming with its quorum that it still leads.
    ReadWithoutReadIndex,
    /// Snapshots omit the remembered answers to retried requests.
    ForgetRequestsAtSnapshot,
    /// The log is purged beyond what the engine has made durable.
    PurgeAheadOfEngine,
    /// A touch moves the idle deadline past the absolute one.
    TouchPastAbsolute,
    /// A session that is renamed into another shard also stays under its old id.
    RenameKeepsBoth,
    /// A node that finds a slot frozen unfreezes it, although another shard may have adopted it already.
    BothOwnersAfterAdopt,
    /// A rename between shards that a crash interrupted is never completed.
    RenameIsNotResumed,
    /// A change feed that no longer reaches back to a cursor answers that nothing changed.
    FeedDeniesGaps,
    /// A follower applies parts of a change stream out of order, and more than once.
    PiecesInAnyOrder,
    /// When a page of a copied range is applied, unknown sessions are deleted outside the page's range too.
    PageDropsBeyondItsSpan,
    /// A stream cursor still counts for slots that its source has given away, or given away and taken back.
    TurnedSlotsStand,
    /// A tombstone is deleted after a fixed time, although older copies of the session may still arrive.
    TombstonesByWindow,
    /// Tombstones are dropped after their absolute deadline, whether all regions have them or not.
    TombstonesByDeadline,
    /// Copies count as fresh although others wrote for their home region while this region was away.
    MissedFailbacksUnnoticed,
    /// Of two clocks the earlier one wins at once, and time jumps when most agree on another.
    TimeJumpsAhead,
    /// Session versions are counted by log index instead of by slot.
    RaftIndexAsVersion,
    /// A session that this region does not know is reported as missing without asking other regions.
    MissWithoutAsking,
    /// Replicas of other regions' sessions answer reads however stale they are.
    StaleCopiesAnswer,
    /// Replicas answer reads although this region has since forwarded a write of that session to its home region.
    ForwardedWritesForgotten,
    /// A shard leader passes on an answer from elsewhere although it has been deposed in the meantime.
    AnswersWhenDeposed,
    /// A lease is counted from when its grant arrived instead of from when it was requested.
    LeaseFromReceipt,
    /// The leader of the control group assumes that no other node has granted leases.
    SkipsOldLease,
    /// After a failover, writes of the old and the acting region are compared by version number alone, ignoring their
    /// epochs.
    FencesByTermAlone,
    /// Writes of a region that the acting region did not have when it took over are dropped.
    DropsOrphans,
    /// After a failover, sessions whose writes wait for other regions (`ack`) are opened although a region that may
    /// know newer writes was not asked.
    GeoOpensWithoutQuorum,
    /// A session that moves to another region gets the epoch that its old region knows for the new home region, even if
    /// that is lower than the session's own.
    EpochLoweredByTravel,
    /// Whether a revocation covers a session is decided by comparing the times of login and revocation, taken from
    /// two clocks, instead of by epochs.
    RevokesByWallClock,
    /// Each log entry is stamped at least a millisecond after the one before it, so under load a shard's clock runs
    /// ahead.
    StampsRunAhead,
    /// A node whose clock differs from those of the others leads shards nevertheless.
    WrongClockLeads,
    /// The age of a request that is tried again is taken from a clock that stops while the machine is suspended.
    TriesOutliveSuspends,
    /// A write that keeps a session's lifetime ends the grace that it got because an earlier leader may have extended
    /// it.
    WritesEndGrace,
    /// A region that starts to act for another one gives that region's sessions no grace.
    HeirsGiveNoGrace,
    /// Transactions, renames, copies and the like create sessions under ids that must not be used again.
    OtherWaysRevive,
    /// A session that is on its way to an id in another shard cannot be destroyed.
    DestroyMissesDepartures,
    /// A revocation is told only to regions that can be reached at that time.
    RevocationsReachPresentRegions,
    /// A move is committed without waiting for the regions that could take over.
    MovesWithoutWitnesses,
    /// A successor that commits a move again gives the session its own epoch.
    CommitsRaiseEpoch,
    /// An unreconciled write is not kept when another region's record replaces it.
    NoOutbox,
    /// A reconciled write keeps its epoch, although another former primary has yet to reconcile later ones.
    OrphansKeepEpoch,
    /// A clear does not cover the sessions that a lost region brings back later.
    ClearsAreForgotten,
    /// Large answers to one sender push out those that others may still ask for again.
    AnswersShareRoom,
    /// A read is confirmed by an answer to a request that was sent before the read arrived.
    ReadsConfirmedByPosition,
    /// A page of a copy that a moved slot has overtaken drops sessions that the slot's new shard has told of.
    LatePagesDrop,
    /// Regions pass nothing on for each other.
    NoDetours,
    /// Requests are refused while a region gets its sessions back.
    FailbacksRefuse,
    /// The pages of a copy have sessions that must stay in another area, and are taken in.
    CopiesGoAbroad,
    /// A write is acknowledged while another region has a read lease on the version before it.
    LeasesAreNotRecalled,
    /// One write of a transaction is shown while another region has a read lease from before another of its writes.
    TransactionsAreRecalledByKey,
    /// A new leader or primary assumes that its predecessor granted no leases on keys.
    LeasesAreNotInherited,
    /// A lease on a key is used although its recall arrived first.
    OvertakenLeasesCount,
    /// A region creates a key although another one has an absence lease on it.
    ReservationsAreShared,
    /// A region grants an absence lease while its own write that creates the key is being committed.
    ProposedKeysAreAbsent,
    /// A region does not report that a copy or a catch-up has brought it records beyond its replication position.
    CopiesAreNotReported,
    /// A tombstone moves to another region while a third one has a lease on it.
    LeasedTombstonesMove,
    /// A node renews its region's lease although no shard has a quorum.
    RenewsWithoutQuorum,
    /// A command that needs an unavailable region fails all others in its batch.
    BatchesFailTogether,
}
