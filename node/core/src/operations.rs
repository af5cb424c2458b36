//! All operations, each with what others have to know of it.

#[cfg(doc)]
use crate::outcome::Refusal;
use crate::{
    change_stream::Absorbed,
    command::{Condition, ExpireCondition, Expiry, ListEnd, MoveStep, ScoreRules},
    ids::{Key, NamespaceId, RegionId, Slot, Stamp},
    outcome::Outcome,
    query::{Projection, View},
    reconciliation::Orphaned,
    residency::Residency,
    session::{Fields, Kind, Owner, Version},
    slot_move::SlotStep,
    state::{PendingMove, ShardSeed, SlotPage, UserRevocation},
    tombstones::{Collectable, Return},
};
use std::collections::BTreeSet;

/// Operations that are applied in the same file of [`crate::state`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Session,
    Life,
    String,
    Hash,
    Set,
    Sorted,
    List,
    /// It has a function of its own.
    Own,
}

/// See [`Op::needs_fields`].
const FIELDS: u8 = 1;
/// See [`Contents::Computed`].
const COMPUTES: u8 = 2;
/// See [`Op::may_create`].
const CREATES: u8 = 4;
/// See [`Op::answers_contents`].
const ANSWERS: u8 = 8;
/// It stores contents as a client has sent them: [`Op::contents`] has to say where they are.
const STORES: u8 = 16;
/// See [`Op::is_of_shard`].
const OF_SHARD: u8 = 32;
/// See [`Op::concerns_no_session`].
const NO_SESSION: u8 = 64;

/// Makes [`Op`] of its variants. Behind each stand its [`Family`], its [kind](Op::kind) and its properties.
macro_rules! operations {
    ($($(#[$doc:meta])* $op:ident $({ $($fields:tt)* })? = $family:ident, $kind:literal, [$($flag:ident)*];)*) => {
        /// An operation on a session.
        ///
        /// "Answers" names the [`Outcome`] of success; every operation may also answer [`Outcome::Refused`].
        #[derive(Clone, Debug, PartialEq)]
        pub enum Op {
            $($(#[$doc])* $op $({ $($fields)* })?,)*
        }

        fn row(op: &Op) -> (Family, &'static str, u8) {
            match op {
                $(Op::$op { .. } => (Family::$family, $kind, 0 $(| $flag)*),)*
            }
        }
    };
}

operations! {
    /// Creates a session; [`Refusal::Exists`] if a live one exists. Answers `Written`.
    Create {
        /// Its data type.
        kind: Kind,
        /// Its fields.
        fields: Fields,
        /// When it expires; [`Expiry::Default`] for the namespace's timeout.
        expiry: Expiry,
        /// Its absolute deadline, if the id states one.
        absolute_deadline: Option<Stamp>,
        /// The user it belongs to, and its labels.
        owner: Option<Box<Owner>>,
    } = Session, "create", [CREATES STORES];
    /// Replaces all fields of a live session; never creates one. Answers `Written`.
    Put {
        /// The new fields.
        fields: Fields,
        /// Only if this is the current version, else [`Refusal::Conflict`].
        if_version: Option<Version>,
        /// The new idle deadline; [`Expiry::Keep`] extends it by the idle timeout.
        expiry: Expiry,
        /// The new owner; `None` keeps the current one.
        owner: Option<Box<Owner>>,
    } = Session, "put", [FIELDS STORES];
    /// Sets and removes fields of a live session; never creates one. Answers `Written`.
    Patch {
        /// Fields to set.
        set: Fields,
        /// Fields to remove, after setting.
        remove: Vec<Box<[u8]>>,
        /// Only if this is the current version, else [`Refusal::Conflict`].
        if_version: Option<Version>,
        /// The new idle deadline; [`Expiry::Keep`] extends it by the idle timeout.
        expiry: Expiry,
        /// The new owner; `None` keeps the current one.
        owner: Option<Box<Owner>>,
    } = Session, "patch", [FIELDS STORES];
    /// Extends the idle deadline of a live session by its idle timeout, without a new version. Answers `Written`.
    Touch = Session, "touch", [];
    /// A touch that another region has answered from its replica. It does nothing if the session has got another timeout since.
    /// Answers `Written`.
    LateTouch {
        /// The idle timeout that the replica had.
        timeout_ms: u64,
        /// How long ago that was.
        age_ms: u64,
    } = Session, "touch", [];
    /// Gives a live session a new id in the same shard, in one step. Answers `Count(1)`, or `Count(0)` if `replace`
    /// is false and a live session has the new id; [`Refusal::Missing`] if the old id has none.
    Rename {
        /// The new id.
        to: Key,
        /// Whether a live session under the new id is overwritten.
        replace: bool,
    } = Session, "rename", [FIELDS COMPUTES];
    /// Changes a live session as `Patch` does and gives it a new id in the same shard, all in one step: what a login needs.
    /// If anything of it is refused, nothing changes; [`Refusal::Exists`] if a live session has the new id. Answers
    /// `Written`.
    Login {
        /// The new id.
        to: Key,
        /// Fields to set.
        set: Fields,
        /// Fields to remove, after setting.
        remove: Vec<Box<[u8]>>,
        /// Only if this is the current version, else [`Refusal::Conflict`].
        if_version: Option<Version>,
        /// The new idle deadline; [`Expiry::Keep`] extends it by the idle timeout.
        expiry: Expiry,
        /// The new owner; `None` keeps the current one.
        owner: Option<Box<Owner>>,
    } = Session, "rename", [FIELDS COMPUTES];
    /// Copies a live session within the same shard. Answers `Count(1)` or `Count(0)`.
    Copy {
        /// The copy's id.
        to: Key,
        /// Whether a live session under that id is overwritten.
        replace: bool,
    } = Session, "create", [FIELDS COMPUTES];
    /// Creates a copy of a session of another shard. Answers `Count(1)`, or `Count(0)` if `replace` is false and a live
    /// session exists, or if the copied one has ended. A store migration's copy with the incarnation of the live session updates it.
    CopyIn {
        /// The session.
        view: Box<View>,
        /// Whether a live session is overwritten.
        replace: bool,
    } = Session, "create", [CREATES STORES];
    /// What the encode stage has made of operations that need fields which only it can read: steps as in [`Op::Exec`], of which the
    /// first refusal is the last one. Answers `Many`, without outcomes of [`Op::Recast`]; [`Refusal::Unprepared`] if a session has
    /// changed since the encode stage read it, or [`Refusal::UsedBefore`]. These two are not remembered for retries.
    Prepared {
        /// The sessions that the encode stage has read, with their versions; `None` where there was none and the id may be used.
        seen: Vec<(Key, Option<Version>)>,
        /// The steps, all in this shard.
        steps: Vec<(Key, Op)>,
    } = Own, "exec", [];
    /// Sets and removes fields as the encode stage has computed them. Keeps deadline and owner, creates the session if none is live,
    /// and destroys one that has no field left. Answers `Done`.
    Edit {
        /// The data type of the session.
        kind: Kind,
        /// Fields to set.
        set: Fields,
        /// Fields to remove.
        remove: Vec<Box<[u8]>>,
    } = Own, "patch", [FIELDS];
    /// Stores the same fields in another form: see [`crate::stored_form`]. This makes a new version, but moves no deadline.
    /// Directly after a rename it belongs to that: nobody is told of the session as it was in between. Answers `Done`.
    Recast {
        /// The fields whose form changes.
        fields: Fields,
    } = Own, "patch", [FIELDS];
    /// Destroys a session. Answers `Count(1)`, or `Count(0)` if no live session exists.
    Destroy = Life, "destroy", [];
    /// Ends a session whose deadline has passed; proposed by leaders only. Answers `Count`.
    Expire {
        /// The version that the leader saw.
        version: Version,
        /// The leader's time when it found the session overdue. Nothing happens to a session with a later deadline,
        /// nor if the entry's stamp is earlier than this.
        deadline: Stamp,
    } = Life, "destroy", [];
    /// `SET` and related commands: creates or replaces a session. Answers `Done`, or `Nothing` if the condition
    /// failed; with `get`, the old value as `Bytes`, or `Nothing`, in either case.
    Set {
        /// The value.
        value: Box<[u8]>,
        /// When it expires.
        expiry: Expiry,
        /// `NX` or `XX`.
        condition: Condition,
        /// Whether to return the old value.
        get: bool,
        /// The owner, if the namespace is configured to read it from values.
        owner: Option<Box<Owner>>,
    } = String, "set", [FIELDS CREATES ANSWERS STORES];
    /// `APPEND`. Answers `Count` with the new length.
    Append {
        /// What to append.
        value: Box<[u8]>,
    } = String, "string", [FIELDS COMPUTES CREATES];
    /// `SETRANGE`. Answers `Count` with the new length.
    SetRange {
        /// The position, in bytes.
        offset: u64,
        /// The bytes to write there.
        value: Box<[u8]>,
    } = String, "string", [FIELDS COMPUTES CREATES];
    /// `INCRBY` and related commands. Answers `Count` with the new value.
    Increment {
        /// The amount to add.
        by: i64,
    } = String, "string", [FIELDS COMPUTES CREATES];
    /// `INCRBYFLOAT`. Answers `Bytes` with the new value.
    IncrementFloat {
        /// The amount to add.
        by: f64,
    } = String, "string", [FIELDS COMPUTES CREATES];
    /// `GETDEL`. Answers `Bytes` or `Nothing`.
    GetDelete = String, "destroy", [FIELDS ANSWERS];
    /// `GETEX`. Answers `Bytes` or `Nothing`.
    GetExpire {
        /// The new deadline.
        expiry: Expiry,
    } = String, "deadline", [FIELDS ANSWERS];
    /// Destroys a string if it has exactly this value: releases a lock. Answers `Count`.
    CompareDelete {
        /// The expected value.
        value: Box<[u8]>,
    } = String, "destroy", [FIELDS COMPUTES];
    /// Sets the deadline of a string if it has exactly this value: extends a lock. Answers `Count`.
    CompareExpire {
        /// The expected value.
        value: Box<[u8]>,
        /// The new deadline.
        expiry: Expiry,
    } = String, "deadline", [FIELDS COMPUTES];
    /// `HSET` and related commands: creates the session if none is live. Answers `Count` with the number of new
    /// fields.
    HashSet {
        /// Fields to set.
        fields: Fields,
        /// Set only fields that do not exist yet (`HSETNX`).
        only_new: bool,
    } = Hash, "hash", [FIELDS CREATES STORES];
    /// `HDEL`; a hash without fields is destroyed. Answers `Count` with the number of removed fields.
    HashRemove {
        /// The names of the fields.
        names: Vec<Box<[u8]>>,
    } = Hash, "hash", [FIELDS];
    /// [`Op::HashSet`] of fields from which the namespace reads the user or labels.
    HashSetOwned {
        /// Fields to set.
        fields: Fields,
        /// For `HSETNX`, which has one field.
        only_new: bool,
        /// The new user, who is empty for none; `None` keeps the current one.
        user: Option<Box<[u8]>>,
        /// Labels to set. An empty value removes its label.
        labels: Fields,
    } = Hash, "hash", [FIELDS CREATES STORES];
    /// [`Op::HashRemove`] of such fields.
    HashRemoveOwned {
        /// The names of the fields.
        names: Vec<Box<[u8]>>,
        /// As in [`Op::HashSetOwned`].
        user: Option<Box<[u8]>>,
        /// Likewise.
        labels: Fields,
    } = Hash, "hash", [FIELDS];
    /// `HINCRBY`. Answers `Count`.
    HashIncrement {
        /// The field.
        name: Box<[u8]>,
        /// The amount to add.
        by: i64,
    } = Hash, "hash", [FIELDS COMPUTES CREATES];
    /// `HINCRBYFLOAT`. Answers `Bytes`.
    HashIncrementFloat {
        /// The field.
        name: Box<[u8]>,
        /// The amount to add.
        by: f64,
    } = Hash, "hash", [FIELDS COMPUTES CREATES];
    /// `SADD`. Answers `Count` with the number of new members.
    SetAdd {
        /// The members.
        members: Vec<Box<[u8]>>,
    } = Set, "members", [FIELDS CREATES];
    /// `SREM`; an empty set is destroyed. Answers `Count` with the number of removed members.
    SetRemove {
        /// The members.
        members: Vec<Box<[u8]>>,
    } = Set, "members", [FIELDS];
    /// `SPOP`. Answers `Members`.
    SetPop {
        /// The maximum number of members.
        count: u64,
        /// The random seed for the choice.
        seed: u64,
    } = Set, "members", [FIELDS ANSWERS];
    /// `ZADD`. Answers `Count`.
    SortedAdd {
        /// Members and scores; no score is NaN.
        members: Vec<(Box<[u8]>, f64)>,
        /// The conditions of `ZADD`.
        rules: ScoreRules,
    } = Sorted, "members", [FIELDS CREATES];
    /// `ZINCRBY` and `ZADD INCR`. Answers `Score`, or `Nothing` if a condition failed.
    SortedIncrement {
        /// The member.
        member: Box<[u8]>,
        /// The amount to add.
        by: f64,
        /// The conditions of `ZADD`.
        rules: ScoreRules,
    } = Sorted, "members", [FIELDS CREATES];
    /// `ZREM`; an empty sorted set is destroyed. Answers `Count`.
    SortedRemove {
        /// The members.
        members: Vec<Box<[u8]>>,
    } = Sorted, "members", [FIELDS];
    /// `ZREMRANGEBYSCORE`. Answers `Count`.
    SortedRemoveByScore {
        /// The lowest score and whether it is excluded.
        low: (f64, bool),
        /// The highest score and whether it is excluded.
        high: (f64, bool),
    } = Sorted, "members", [FIELDS];
    /// `ZREMRANGEBYRANK`. Answers `Count`.
    SortedRemoveByRank {
        /// The first rank; negative ranks count from the end.
        start: i64,
        /// The last rank, inclusive.
        stop: i64,
    } = Sorted, "members", [FIELDS];
    /// `ZPOPMIN`, `ZPOPMAX`. Answers `Scored`.
    SortedPop {
        /// The maximum number of members.
        count: u64,
        /// Whether to take the highest scores instead of the lowest.
        highest: bool,
    } = Sorted, "members", [FIELDS ANSWERS];
    /// `LPUSH`, `RPUSH`, `LPUSHX`, `RPUSHX`. Answers `Count` with the new length.
    ListPush {
        /// The elements, in the order in which they are pushed.
        elements: Vec<Box<[u8]>>,
        /// Where.
        end: ListEnd,
        /// Whether only a list that exists gets them. Without one the answer is `Count(0)`.
        only_existing: bool,
    } = List, "members", [FIELDS CREATES STORES];
    /// `LPOP`, `RPOP`; an empty list is destroyed. Answers `Members`, or `Nothing` if there is no list.
    ListPop {
        /// The maximum number of elements.
        count: u64,
        /// Where.
        end: ListEnd,
    } = List, "members", [FIELDS ANSWERS];
    /// `LSET`. Answers `Done`, or `Nothing` if the list has no such place; [`Refusal::Missing`] if there is no list.
    ListSet {
        /// The place; a negative one counts from the end.
        index: i64,
        /// The new element.
        element: Box<[u8]>,
    } = List, "members", [FIELDS STORES];
    /// `LTRIM`: removes all elements outside of a range. Answers `Done`.
    ListTrim {
        /// The first place that stays; a negative one counts from the end.
        start: i64,
        /// The last one, inclusive.
        stop: i64,
    } = List, "members", [FIELDS];
    /// `LREM`. Answers `Count` of the removed elements.
    ListRemove {
        /// What to remove.
        element: Box<[u8]>,
        /// The maximum number, counted from the end if negative; 0 for all.
        count: i64,
    } = List, "members", [FIELDS COMPUTES];
    /// `LINSERT`. Answers `Count` with the new length, -1 if the list has no `pivot`, 0 if there is no list.
    ListInsert {
        /// The element beside which the other one is inserted; the first of several.
        pivot: Box<[u8]>,
        /// The new element.
        element: Box<[u8]>,
        /// Whether it comes before `pivot`.
        before: bool,
    } = List, "members", [FIELDS COMPUTES];
    /// `LMOVE`, `RPOPLPUSH`, between lists of one shard. Answers `Bytes` with the element, or `Nothing` if there is none.
    ListMove {
        /// The list that gets it, perhaps the same one.
        to: Key,
        /// The end from which it is taken.
        end: ListEnd,
        /// The end of the other list to which it comes.
        to_end: ListEnd,
    } = List, "members", [FIELDS COMPUTES ANSWERS];
    /// `EXPIRE` and related commands, if they have to be logged. Answers `Count`.
    SetExpiry {
        /// The new deadline; one in the past destroys the session.
        expiry: Expiry,
        /// The condition.
        condition: ExpireCondition,
    } = Life, "deadline", [];
    /// `RESTORE`. Answers `Done`; [`Refusal::Busy`] if a live session exists and `replace` is false.
    Restore {
        /// Its data type.
        kind: Kind,
        /// Its fields.
        fields: Fields,
        /// When it expires.
        expiry: Expiry,
        /// Whether a live session is overwritten.
        replace: bool,
    } = Life, "create", [CREATES STORES];
    /// A read inside `MULTI`. Answers `Record`.
    Read {
        /// The part of the session to return.
        projection: Projection,
    } = Own, "get", [FIELDS ANSWERS];
    /// `EXEC`: all steps, or none if a watched version has changed. Answers `Many`, or `Nothing` if no step was run.
    Exec {
        /// Watched keys and the versions that the client saw; `None` if it saw no live session.
        watched: Vec<(Key, Option<Version>)>,
        /// The steps, all in this shard.
        steps: Vec<(Key, Op)>,
    } = Own, "exec", [];
    /// Runs scripts in the primary of their keys, which logs what they change as an [`Op::Exec`] under this request's id. It is never
    /// logged itself. Answers `Bytes`; `Nothing` if a watched version has changed; [`Refusal::Deferred`] if the sender has to run them.
    Run {
        /// As in [`Op::Exec`].
        watched: Vec<(Key, Option<Version>)>,
        /// The keys that the program may use.
        keys: Vec<Key>,
        /// Its protocol encodes and interprets it.
        program: Box<[u8]>,
    } = Own, "exec", [STORES];
    /// Logs an idle deadline that the leader has already confirmed to clients; proposed by leaders only. It creates
    /// no new version, and does nothing if the session was written or ended since. Answers `Count`.
    Extend {
        /// The version that was touched.
        version: Version,
        /// The idle deadline; limited by the absolute one.
        deadline: Stamp,
    } = Life, "touch", [];
    /// Raises a user's revocation epoch to a given one and destroys up to `count_max` of the user's sessions with a lower epoch.
    /// From this entry on, sessions of a lower epoch count as ended in this shard. Answers `Count` of the destroyed
    /// sessions. If that equals `count_max`, more may be left, and the shard's leader destroys them later.
    Revoke {
        /// The user.
        user: Box<[u8]>,
        /// The new epoch. If it is not higher than the current one, the epoch stays and only the destroying
        /// continues.
        epoch: u64,
        /// The maximum number of sessions that this entry destroys; never more than
        /// [`crate::state::ENDED_PER_APPLY_MAX`].
        count_max: u64,
    } = Own, "revoke", [NO_SESSION];
    /// Adds what another shard knows of revocations, and destroys up to `count_max` sessions that this revokes. From this
    /// entry on, all of them count as ended in this shard. Answers `Count` of the destroyed sessions; if that equals
    /// `count_max`, the shard's leader destroys the others later.
    LearnRevocations {
        /// The users, and how often they were revoked.
        known: Vec<UserRevocation>,
        /// The maximum number of sessions that this entry destroys; never more than
        /// [`crate::state::ENDED_PER_APPLY_MAX`].
        count_max: u64,
    } = Own, "revoke", [OF_SHARD NO_SESSION];
    /// Takes a step towards forgetting revocations that need not be remembered any longer: see
    /// [`crate::state::revocations`]. Answers `Count` of the users concerned.
    ForgetRevocations {
        /// What all shards of all regions were found to know: [`crate::query::RevocationPage::digest`]. Nothing happens if
        /// this shard knows something else by now.
        digest: u64,
        /// The maximum number of users.
        count_max: u64,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// A step of a rename between shards: see [`crate::state::cross_shard_rename`].
    Move {
        /// The step.
        step: MoveStep,
    } = Own, "rename", [FIELDS];
    /// Destroys up to `count_max` sessions of a namespace in this shard that were created before `before`. Answers
    /// `Count`; fewer than `count_max` means that none is left.
    Clear {
        /// The namespace.
        namespace: NamespaceId,
        /// Only sessions whose incarnation is older than this stamp.
        before: Stamp,
        /// The maximum number of sessions that this entry destroys; never more than
        /// [`crate::state::ENDED_PER_APPLY_MAX`]. With 0 it only checks: the answer is `Nothing` if the shard has a live
        /// record of such a session that has moved, and so may have been missed by both of its primaries.
        count_max: u64,
        /// The home regions whose sessions the caller relies on this shard to destroy, each with the epoch that the caller
        /// knows. A shard that does not act for one of them, or under an earlier epoch, destroys nothing and answers
        /// `Nothing`. For a check, it only has to have promised these epochs.
        homes: Vec<(RegionId, u32)>,
    } = Own, "clear", [NO_SESSION];
    /// Applies changes from a shard of another region; proposed by leaders only. Answers `Count` of the sessions that
    /// changed; `Nothing` if the piece does not continue where the last one ended; [`Refusal::Fenced`] if any part of
    /// it must not be applied, and then none of it is.
    Absorb {
        /// The changes and their source.
        absorbed: Box<Absorbed>,
    } = Own, "absorb", [OF_SHARD NO_SESSION];
    /// Promises not to act for a home region under an earlier epoch, and to accept nothing that was written for it
    /// under one, except from the regions that act next: see [`crate::state::Right`]. Every shard of every region
    /// logs this while the right to act changes hands. Answers `Done`: from now on, this promise or a later one
    /// holds.
    Promise {
        /// The home region.
        home: RegionId,
        /// The epoch drawn for the takeover.
        epoch: u32,
        /// The regions that acted until now, if they are known: how far this shard has followed them determines from
        /// which stamp on writes may be missing here.
        holders: BTreeSet<RegionId>,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Starts acting for a home region. Answers `Done`; [`Refusal::Fenced`] if a later epoch was promised.
    Assume {
        /// The home region.
        home: RegionId,
        /// The epoch to act under.
        epoch: u32,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Records that this shard has everything that was written for a home region under epochs before the promised
    /// one. Answers `Done`; does not affect a promise made in the meantime.
    CaughtUp {
        /// The home region.
        home: RegionId,
        /// The epoch that was promised.
        epoch: u32,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Settles the writes that a returned region made while others acted for it, or that it made for another home
    /// region for which it acted when it was lost: see [`crate::reconciliation`]. Logged by the shard that acts for
    /// the home region. Answers `Settled` for the orphans that it processed: the first ones, at least one; the caller
    /// sends the others again. [`Refusal::Fenced`], which is not remembered for retries, if the shard does not act
    /// for the home region.
    Settle {
        /// The region that wrote them.
        by: RegionId,
        /// The home region of their sessions.
        home: RegionId,
        /// The first epoch drawn for the home region after that region last acted.
        epoch: u32,
        /// How the region returns.
        how: Return,
        /// The sessions that it changed after the cut.
        orphans: Vec<Orphaned>,
        /// Whether yet another region has unreconciled writes for the home region. Its writes cannot be based on these, so
        /// these get the primary's epoch, which makes the others conflict with them.
        is_contested: bool,
        /// Whether the namespace has `ack = geo`, so that no client was told of a write that the primary lacks.
        is_unacknowledged: bool,
        /// The transactions that link the orphans, which are then applied together or not at all.
        transactions: Vec<crate::state::Transaction>,
        /// The results of the requests that wrote them.
        receipts: Vec<crate::state::Receipt>,
    } = Own, "rights", [NO_SESSION];
    /// Forgets the transactions that all regions have. Answers `Done`.
    ForgetTransactions {
        /// Their slots.
        slots: crate::SlotSet,
        /// The stamp of the first that is kept.
        before: Stamp,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Freezes a live session for a move to another home region: see `state::session_move`. Up to format 11, this was the
    /// whole move. Answers `Written`, or `Nothing` if that is its home region already; [`Refusal::Busy`] while it is
    /// being written, or has answers that cannot move with it.
    Release {
        /// The new home region.
        to: RegionId,
        /// Whether the session may leave an area in which it stays. Otherwise that is [`Refusal::Stays`].
        leaves_area: bool,
    } = Own, "rights", [];
    /// As [`Op::Release`] within the session's area, if the session has this version. Otherwise it answers `Count(0)`.
    ReleaseIf {
        /// The new home region.
        to: RegionId,
        /// The version that a transaction watches.
        version: Version,
    } = Own, "rights", [];
    /// Gives a tombstone another home region, which then decides about the id: see `state::tombstone_move`. Answers `Done`, or
    /// `Nothing` if that is its home region already. [`Refusal::Exists`] if the session lives, [`Refusal::Missing`] if there is no
    /// record, and [`Refusal::Busy`] as for [`Op::Release`].
    MoveTombstone {
        /// The new home region.
        to: RegionId,
    } = Own, "rights", [];
    /// Follows a forwarded delete whose sender makes it durable, by waiting for its own replica. Answers `Written` with the version
    /// to wait for; `Nothing` if there is no record, or one that [is brief](crate::Record::is_brief).
    LogoutVersion = Own, "get", [];
    /// Lets the keys of a sender's ended requests move, although earlier ones are still open. Answers `Nothing`.
    EndRequests {
        /// The sender.
        origin: u64,
        /// The sequence numbers that it may still send, ascending. The last one stands for all higher ones too.
        open: Vec<u64>,
    } = Own, "rights", [];
    /// Gives a live session a user and labels that later saves leave in place. Answers `Count`: 0 if there is no session, else 1.
    NameUser {
        /// The user; empty for none.
        user: Box<[u8]>,
        /// All its labels.
        labels: Fields,
    } = Own, "patch", [FIELDS];
    /// Gives a session the user that its value names, and ends it if that user's revocation covers it. Answers `Count`: 0 if the
    /// session has changed or ended, else 1.
    SetOwner {
        /// The version whose value was read.
        version: Version,
        /// Its owner.
        owner: Box<Owner>,
    } = Own, "patch", [FIELDS];
    /// Writes the [`Note`](crate::migration::Note) about a session, with the session's home region. Answers `Count` with the
    /// number of that region.
    Note {
        /// Drawn at random for each write.
        token: u64,
    } = Own, "set", [];
    /// Changes nothing and answers `outcome`. So the shard deduplicates a request that a migration's old store has carried out.
    Remember {
        /// What that request was answered.
        outcome: Box<Outcome>,
    } = Own, "rights", [NO_SESSION];
    /// Sends a frozen session to followers again, so that the shard's leader can wait until they have it. Answers `Done`;
    /// `Nothing` if this move is not pending here.
    AnnounceMove {
        /// The move.
        pending: PendingMove,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Gives a frozen session its new home region, once all witnesses have logged the announcement. Answers `Done`;
    /// `Nothing` if this move is not pending here.
    CommitMove {
        /// The move.
        pending: PendingMove,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Records where sessions may be held from now on. Answers `Done`.
    Confine {
        /// The version of the world's state that says so. Nothing happens if a later one was logged.
        as_of: u64,
        /// The rule.
        residency: Box<Residency>,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Drops sessions that this shard may not hold, if their home region is known to have them ([`Op::Swept`]). Answers `Count` of
    /// those that it found, including the ones that have to be kept a little longer.
    DropStrays {
        /// The maximum number of sessions; never more than [`crate::state::ENDED_PER_APPLY_MAX`].
        count_max: u64,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Leaves a tombstone under an id that is unknown here, because a region that does not answer may have its session. Answers
    /// `Done`.
    Bury = Own, "destroy", [];
    /// Records that every region has these tombstones and that no older copy of their sessions can arrive any more:
    /// see [`crate::tombstones::TombstoneCollection`]. Ignored if the shard has recorded more already. Answers
    /// `Done`.
    Swept {
        /// The tombstones.
        known: Collectable,
    } = Own, "rights", [NO_SESSION];
    /// Drops some sessions of a shard, whichever region orders them, and forgets how far it has followed other regions.
    /// A region that returns by copy does this until the answer is 0, after it has settled its writes. Answers `Count`;
    /// [`Refusal::Fenced`] if the shard acts for a home region.
    StartOver = Own, "rights", [OF_SHARD NO_SESSION];
    /// Records that the shard now writes as this version of the failover mode requires. Answers `Done`.
    Adopt {
        /// The version.
        mode_version: u64,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// A step of moving a slot to another shard of the region. Answers `Done`, or [`Refusal::Slot`].
    Slot {
        /// The slot.
        slot: Slot,
        /// The step.
        step: SlotStep,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Prepares an added shard for its first slots; has no effect once it serves some. Answers `Done`.
    Seed {
        /// What it inherits from their source.
        seed: Box<ShardSeed>,
    } = Own, "rights", [OF_SHARD NO_SESSION];
    /// Stores a page of slots that are arriving from another shard of the region. Answers `Done`, or
    /// [`Refusal::Slot`] if one of the slots is not arriving by this move.
    TakeSlots {
        /// The number of the move.
        number: u64,
        /// The contents of the slots.
        page: Box<SlotPage>,
    } = Own, "rights", [OF_SHARD NO_SESSION];
}

/// What an operation has to do with the contents of sessions: the values of strings and hashes, and the elements of lists.
pub enum Contents<'a> {
    /// Nothing: it neither brings contents nor looks at any. It may answer some, as `GETDEL` does.
    None,
    /// It stores these: the value of a string, or elements of a list.
    Values(&'a mut [Box<[u8]>]),
    /// It stores these fields of a session of this kind.
    Fields(Kind, &'a mut Fields),
    /// It makes new contents of those that are there, compares them, or takes them to another id.
    Computed,
    /// It has steps.
    Steps(&'a mut [(Key, Op)]),
}

impl Op {
    pub(crate) fn family(&self) -> Family {
        row(self).0
    }

    /// What it is counted as. Similar operations share a word.
    pub fn kind(&self) -> &'static str {
        row(self).1
    }

    fn has(&self, flag: u8) -> bool {
        row(self).2 & flag != 0
    }

    /// Whether it is of those that look at contents only if they are asked to, and is not.
    fn is_blind(&self) -> bool {
        matches!(self, Self::Set { get: false, .. })
            || matches!(self, Self::Read { projection } if !projection.needs_fields())
            || matches!(self, Self::Move { step } if !matches!(step, MoveStep::Depart { .. }))
    }

    /// Whether it reads the fields of its own session, which have to be in memory then.
    pub(crate) fn needs_fields(&self) -> bool {
        self.has(FIELDS) && !self.is_blind()
    }

    /// Whether its outcome may have contents of the session.
    pub(crate) fn answers_contents(&self) -> bool {
        self.has(ANSWERS) && !self.is_blind()
    }

    /// What it has to do with contents, for whoever stores them in another form.
    pub fn contents(&mut self) -> Contents<'_> {
        match self {
            Self::Set { value, .. } | Self::ListSet { element: value, .. } | Self::Run { program: value, .. } => {
                Contents::Values(std::slice::from_mut(value))
            }
            Self::ListPush { elements, .. } => Contents::Values(elements),
            Self::Create { kind, fields, .. } | Self::Restore { kind, fields, .. } => Contents::Fields(*kind, fields),
            Self::Put { fields, .. }
            | Self::Patch { set: fields, .. }
            | Self::HashSet { fields, .. }
            | Self::HashSetOwned { fields, .. } => Contents::Fields(Kind::Hash, fields),
            Self::CopyIn { view, .. } | Self::Move { step: MoveStep::Arrive { view, .. } } => {
                Contents::Fields(view.kind, &mut view.fields)
            }
            Self::Exec { steps, .. } => Contents::Steps(steps),
            op if op.has(COMPUTES) => Contents::Computed,
            op => {
                assert!(!op.has(STORES), "nobody says where the contents of {} are", op.kind());
                Contents::None
            }
        }
    }

    /// Whether it makes new contents of those that are there, compares them, or takes them to another id.
    pub fn computes(&self) -> bool {
        self.has(COMPUTES)
    }

    /// Whether a client may create the session that it addresses by it.
    pub fn may_create(&self) -> bool {
        self.has(CREATES) && !matches!(self, Self::ListPush { only_existing: true, .. })
    }

    /// Whether session libraries save with it. Locks, counters and collections are written in other ways.
    pub(crate) fn is_save(&self) -> bool {
        match self {
            Self::Set { condition, .. } => *condition != Condition::IfAbsent,
            Self::HashSet { only_new, .. } | Self::HashSetOwned { only_new, .. } => !only_new,
            op => matches!(op, Self::Create { .. } | Self::Put { .. } | Self::Patch { .. }),
        }
    }

    /// Whether it deletes the session that it addresses, or may.
    pub fn deletes(&self) -> bool {
        matches!(self, Self::Destroy | Self::GetDelete | Self::CompareDelete { .. })
    }

    /// Whether it ends the session that it addresses at `now`, whatever that contains.
    pub fn logs_out(&self, now: Stamp) -> bool {
        match self {
            Self::SetExpiry { expiry: Expiry::At { ms }, condition: ExpireCondition::Always } => *ms <= now,
            op => matches!(op, Self::Destroy | Self::GetDelete),
        }
    }

    /// The home region to which it moves its key, if it does.
    pub fn destination(&self) -> Option<RegionId> {
        match self {
            Self::Release { to, .. } | Self::ReleaseIf { to, .. } | Self::MoveTombstone { to } => Some(*to),
            _stays => None,
        }
    }

    /// Whether it creates a session from what the client sends, if its key has none.
    pub fn starts_session(&self) -> bool {
        let is_other = matches!(self, Self::Set { condition: Condition::IfPresent, .. } | Self::CopyIn { .. });
        self.may_create() && !is_other || matches!(self, Self::Edit { .. })
    }

    /// Whether it may bring sessions that were stored elsewhere, so that its size is not a client's choice.
    pub fn moves_sessions(&self) -> bool {
        self.is_of_shard() || matches!(self, Self::CopyIn { .. } | Self::Move { .. } | Self::Settle { .. })
    }

    /// Whether it may name more than one key.
    pub fn may_span_keys(&self) -> bool {
        let has_second =
            matches!(self, Self::Rename { .. } | Self::Login { .. } | Self::Copy { .. } | Self::ListMove { .. });
        has_second || matches!(self, Self::Exec { .. } | Self::Run { .. } | Self::Prepared { .. })
    }

    /// The versions that must be unchanged for it to be applied.
    pub fn watched_mut(&mut self) -> &mut [(Key, Option<Version>)] {
        match self {
            Self::Exec { watched, .. } | Self::Run { watched, .. } | Self::Prepared { seen: watched, .. } => watched,
            _unconditional => &mut [],
        }
    }

    /// Whether it concerns the shard rather than a session, so that its outcome says nothing about a session.
    pub fn is_of_shard(&self) -> bool {
        self.has(OF_SHARD)
    }

    /// Whether its key only selects the shard. Operations on whole namespaces are carried out in every region and shard; the others
    /// concern the shard itself.
    pub fn concerns_no_session(&self) -> bool {
        self.has(NO_SESSION)
    }

    /// Calls `visit` with each step and its key: the operation itself under `key`, unless it has steps.
    pub fn each_step<'a>(&'a self, key: &'a Key, visit: &mut impl FnMut(&'a Key, &'a Self)) {
        match self {
            Self::Exec { steps, .. } | Self::Prepared { steps, .. } => {
                steps.iter().for_each(|(key, op)| op.each_step(key, visit));
            }
            op => visit(key, op),
        }
    }

    /// The key of its command, and then the other keys that it names. Without any, this takes no allocation.
    pub(crate) fn keys_with<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Key> {
        let mut others = Vec::new();
        self.push_keys(&mut others);
        std::iter::once(key).chain(others)
    }

    /// Adds the keys that the operation names besides its own.
    pub fn push_keys<'a>(&'a self, keys: &mut Vec<&'a Key>) {
        match self {
            // A rename between shards names ids of two shards; its effect on the other shard is a step of its own.
            Self::Rename { to, .. } | Self::Login { to, .. } | Self::Copy { to, .. } | Self::ListMove { to, .. } => {
                keys.push(to)
            }
            Self::Exec { watched, steps } | Self::Prepared { seen: watched, steps } => {
                keys.extend(watched.iter().map(|(key, _)| key));
                for (key, op) in steps {
                    keys.push(key);
                    op.push_keys(keys);
                }
            }
            Self::Run { watched, keys: used, .. } => keys.extend(watched.iter().map(|(key, _)| key).chain(used)),
            _one => {}
        }
    }
}
