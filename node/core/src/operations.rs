//! One table of all operations, with what others have to know of each.

use crate::command::{MoveStep, Op};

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
/// See [`Op::computes`].
const COMPUTES: u8 = 2;
/// See [`Op::may_create`].
const CREATES: u8 = 4;
/// See [`Op::answers_contents`].
const ANSWERS: u8 = 8;
/// See [`Op::stores_contents`].
const STORES: u8 = 16;
/// See [`Op::is_of_shard`].
const OF_SHARD: u8 = 32;
/// See [`Op::concerns_no_session`].
const NO_SESSION: u8 = 64;

macro_rules! operations {
    ($($op:ident: $family:ident, $kind:literal, [$($flag:ident)*];)*) => {
        fn row(op: &Op) -> (Family, &'static str, u8) {
            match op {
                $(Op::$op { .. } => (Family::$family, $kind, 0 $(| $flag)*),)*
            }
        }
    };
}

operations! {
    Create:              Session, "create",   [CREATES STORES];
    Put:                 Session, "put",      [FIELDS STORES];
    Patch:               Session, "patch",    [FIELDS STORES];
    Touch:               Session, "touch",    [];
    Rename:              Session, "rename",   [FIELDS COMPUTES];
    Login:               Session, "rename",   [FIELDS COMPUTES];
    Copy:                Session, "create",   [FIELDS COMPUTES];
    CopyIn:              Session, "create",   [CREATES STORES];
    Prepared:            Own,     "exec",     [];
    Edit:                Own,     "patch",    [FIELDS];
    Recast:              Own,     "patch",    [FIELDS];
    Destroy:             Life,    "destroy",  [];
    Expire:              Life,    "destroy",  [];
    Set:                 String,  "set",      [FIELDS CREATES ANSWERS STORES];
    Append:              String,  "string",   [FIELDS COMPUTES CREATES];
    SetRange:            String,  "string",   [FIELDS COMPUTES CREATES];
    Increment:           String,  "string",   [FIELDS COMPUTES CREATES];
    IncrementFloat:      String,  "string",   [FIELDS COMPUTES CREATES];
    GetDelete:           String,  "destroy",  [FIELDS ANSWERS];
    GetExpire:           String,  "deadline", [FIELDS ANSWERS];
    CompareDelete:       String,  "destroy",  [FIELDS COMPUTES];
    CompareExpire:       String,  "deadline", [FIELDS COMPUTES];
    HashSet:             Hash,    "hash",     [FIELDS CREATES STORES];
    HashRemove:          Hash,    "hash",     [FIELDS];
    HashIncrement:       Hash,    "hash",     [FIELDS COMPUTES CREATES];
    HashIncrementFloat:  Hash,    "hash",     [FIELDS COMPUTES CREATES];
    SetAdd:              Set,     "members",  [FIELDS CREATES];
    SetRemove:           Set,     "members",  [FIELDS];
    SetPop:              Set,     "members",  [FIELDS ANSWERS];
    SortedAdd:           Sorted,  "members",  [FIELDS CREATES];
    SortedIncrement:     Sorted,  "members",  [FIELDS CREATES];
    SortedRemove:        Sorted,  "members",  [FIELDS];
    SortedRemoveByScore: Sorted,  "members",  [FIELDS];
    SortedRemoveByRank:  Sorted,  "members",  [FIELDS];
    SortedPop:           Sorted,  "members",  [FIELDS ANSWERS];
    ListPush:            List,    "members",  [FIELDS CREATES STORES];
    ListPop:             List,    "members",  [FIELDS ANSWERS];
    ListSet:             List,    "members",  [FIELDS STORES];
    ListTrim:            List,    "members",  [FIELDS];
    ListRemove:          List,    "members",  [FIELDS COMPUTES];
    ListInsert:          List,    "members",  [FIELDS COMPUTES];
    ListMove:            List,    "members",  [FIELDS COMPUTES ANSWERS];
    SetExpiry:           Life,    "deadline", [];
    Restore:             Life,    "create",   [CREATES STORES];
    Read:                Own,     "get",      [FIELDS ANSWERS];
    Exec:                Own,     "exec",     [];
    Extend:              Life,    "touch",    [];
    Revoke:              Own,     "revoke",   [NO_SESSION];
    LearnRevocations:    Own,     "revoke",   [OF_SHARD NO_SESSION];
    ForgetRevocations:   Own,     "rights",   [OF_SHARD NO_SESSION];
    Move:                Own,     "rename",   [FIELDS];
    Clear:               Own,     "clear",    [NO_SESSION];
    Absorb:              Own,     "absorb",   [OF_SHARD NO_SESSION];
    Promise:             Own,     "rights",   [OF_SHARD NO_SESSION];
    Assume:              Own,     "rights",   [OF_SHARD NO_SESSION];
    CaughtUp:            Own,     "rights",   [OF_SHARD NO_SESSION];
    Settle:              Own,     "rights",   [NO_SESSION];
    Release:             Own,     "rights",   [];
    Swept:               Own,     "rights",   [NO_SESSION];
    StartOver:           Own,     "rights",   [OF_SHARD NO_SESSION];
    Adopt:               Own,     "rights",   [OF_SHARD NO_SESSION];
    Slot:                Own,     "rights",   [OF_SHARD NO_SESSION];
    TakeSlots:           Own,     "rights",   [OF_SHARD NO_SESSION];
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

    /// Whether it stores contents as a client has sent them.
    pub fn stores_contents(&self) -> bool {
        self.has(STORES) || matches!(self, Self::Move { step: MoveStep::Arrive { .. } })
    }

    /// Whether it makes new contents of those that are there, compares them, or takes them to another id.
    pub fn computes(&self) -> bool {
        self.has(COMPUTES)
    }

    /// Whether a client may create the session that it addresses by it.
    pub fn may_create(&self) -> bool {
        self.has(CREATES) && !matches!(self, Self::ListPush { only_existing: true, .. })
    }

    /// Whether it concerns the shard rather than a session, so that its outcome says nothing about a session.
    pub fn is_of_shard(&self) -> bool {
        self.has(OF_SHARD)
    }

    /// Whether its key only selects the shard. Operations on whole namespaces are carried out in every region and shard; the others
    /// concern the shard itself.
    pub(crate) fn concerns_no_session(&self) -> bool {
        self.has(NO_SESSION)
    }
}
