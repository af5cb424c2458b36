//! Bugs that a simulation plants on purpose, to prove that its checks (oracles) would find them.

/// Which bugs are planted. All are off by default, and only a simulation may turn one on.
///
/// A check that has never failed proves nothing. Each planted bug is one way in which a session store was wrong, or
/// could have been, and some invariant of the simulation must catch it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlantedBugs {
    /// The log acknowledges an operation after the write, before the sync.
    pub acknowledge_before_sync: bool,
    /// The log treats a failed sync as successful and continues.
    pub go_on_after_failed_sync: bool,
    /// Recovery keeps whatever it can read of a torn last frame, without checking checksums.
    pub keep_torn_tail: bool,
    /// The cursor of a change stream is logged in a different entry than the changes it covers.
    pub cursor_apart_from_data: bool,
    /// A checkpoint stores an applied index that does not belong to the data beside it.
    pub applied_apart_from_data: bool,
    /// An update of a session that no longer exists creates it again.
    pub update_creates: bool,
    /// Replicas decide expiry by their own clocks instead of by the leader's timestamps.
    pub expiry_by_local_clock: bool,
    /// A leader answers reads without confirming with its quorum that it still leads.
    pub read_without_read_index: bool,
    /// Snapshots omit the remembered answers to retried requests.
    pub forget_requests_at_snapshot: bool,
    /// The log is purged beyond what the engine has made durable.
    pub purge_ahead_of_engine: bool,
    /// A touch moves the idle deadline past the absolute one.
    pub touch_past_absolute: bool,
    /// A session that is renamed into another shard also stays under its old id.
    pub rename_keeps_both: bool,
    /// A node that finds a slot frozen unfreezes it, although another shard may have adopted it already.
    pub both_owners_after_adopt: bool,
    /// A rename between shards that a crash interrupted is never completed.
    pub rename_is_not_resumed: bool,
    /// A change feed that no longer reaches back to a cursor answers that nothing changed.
    pub feed_denies_gaps: bool,
    /// A follower applies parts of a change stream out of order, and more than once.
    pub pieces_in_any_order: bool,
    /// When a page of a copied range is applied, unknown sessions are deleted outside the page's range too.
    pub page_drops_beyond_its_span: bool,
    /// A stream cursor still counts for slots that its source has given away, or given away and taken back.
    pub turned_slots_stand: bool,
    /// A tombstone is deleted after a fixed time, although older copies of the session may still arrive.
    pub tombstones_by_window: bool,
    /// Tombstones are dropped after their absolute deadline, whether all regions have them or not.
    pub tombstones_by_deadline: bool,
    /// Copies count as fresh although others wrote for their home region while this region was away.
    pub missed_failbacks_unnoticed: bool,
    /// Of two clocks the earlier one wins at once, and time jumps when most agree on another.
    pub time_jumps_ahead: bool,
    /// Session versions are counted by log index instead of by slot.
    pub raft_index_as_version: bool,
    /// A session that this region does not know is reported as missing without asking other regions.
    pub miss_without_asking: bool,
    /// Replicas of other regions' sessions answer reads however stale they are.
    pub stale_copies_answer: bool,
    /// Replicas answer reads although this region has since forwarded a write of that session to its home region.
    pub forwarded_writes_forgotten: bool,
    /// A shard leader passes on an answer from elsewhere although it has been deposed in the meantime.
    pub answers_when_deposed: bool,
    /// A lease is counted from when its grant arrived instead of from when it was requested.
    pub lease_from_receipt: bool,
    /// A new leader of the control group assumes that its predecessor granted no leases.
    pub skips_old_lease: bool,
    /// After a failover, writes of the old and the acting region are compared by version number alone, ignoring their
    /// epochs.
    pub fences_by_term_alone: bool,
    /// Writes of a region that the acting region did not have when it took over are dropped.
    pub drops_orphans: bool,
    /// After a failover, sessions whose writes wait for other regions (`ack`) are opened although a region that may
    /// know newer writes was not asked.
    pub geo_opens_without_quorum: bool,
    /// A session that moves to another region gets the epoch that its old region knows for the new home region, even if
    /// that is lower than the session's own.
    pub epoch_lowered_by_travel: bool,
    /// Whether a revocation covers a session is decided by comparing the times of login and revocation, taken from
    /// two clocks, instead of by epochs.
    pub revokes_by_wall_clock: bool,
    /// Each log entry is stamped at least a millisecond after the one before it, so under load a shard's clock runs
    /// ahead.
    pub stamps_run_ahead: bool,
    /// A node whose clock differs from those of the others leads shards nevertheless.
    pub wrong_clock_leads: bool,
    /// The age of a request that is tried again is taken from a clock that stops while the machine is suspended.
    pub tries_outlive_suspends: bool,
    /// A write that keeps a session's lifetime ends the grace that it got because an earlier leader may have extended
    /// it.
    pub writes_end_grace: bool,
    /// A region that starts to act for another one gives that region's sessions no grace.
    pub heirs_give_no_grace: bool,
    /// Transactions, renames, copies and the like create sessions under ids that must not be used again.
    pub other_ways_revive: bool,
    /// A session that is on its way to an id in another shard cannot be destroyed.
    pub destroy_misses_departures: bool,
    /// A revocation is told only to regions that can be reached at that time.
    pub revocations_reach_present_regions: bool,
    /// What a session was written before its region gave it away, beyond the cut, is not settled when the region
    /// returns.
    pub releases_hide_orphans: bool,
    /// Large answers to one sender push out those that others may still ask for again.
    pub answers_share_room: bool,
    /// A read is confirmed by an answer to a request that was sent before the read arrived.
    pub reads_confirmed_by_position: bool,
    /// A page of a copy that a moved slot has overtaken drops sessions that the slot's new shard has told of.
    pub late_pages_drop: bool,
    /// Regions pass nothing on for each other.
    pub no_detours: bool,
    /// Requests are refused while a region gets its sessions back.
    pub failbacks_refuse: bool,
}
