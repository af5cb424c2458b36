//! The binary form of queries and their answers.

use crate::{wire_enum, wire_struct};
use sojourn_core::{
    Answer, Projection, Query, Token, View,
    key_leases::Intent,
    query::{Cursor, Expiring, Filter, Line, RevocationPage, RevocationsOf},
    state::{Ranks, ShardErasures},
};

wire_enum!(Projection {
    0 => Whole,
    1 => Summary,
    2 => Fields[names],
    @7 3 => Range { start, stop },
    @7 4 => LastUse,
    @12 5 => Ranks[ranks],
    @15 6 => Inspection,
});
wire_struct!(Ranks { low, high, from_top, start, stop });
wire_struct!(View {
    kind,
    incarnation,
    version,
    home,
    written,
    idle_timeout_ms,
    idle_deadline,
    absolute_deadline,
    owner,
    field_count,
    bytes,
    fields,
});
wire_struct!(Filter { user, label, expiring_before, kind, pattern, @14 has_user, @14 shows_last_use });
wire_struct!(Cursor { deadline, slot, hash });
wire_struct!(Line { id, view });
wire_struct!(Expiring { sessions, mean_deadline });
wire_struct!(Token { incarnation, version, ended });

wire_enum!(RevocationsOf { 0 => Digests, 1 => Parts[parts], 2 => User { namespace, user }, @13 90 => Erasures { with_remains }, @14 120 => Recipients });
wire_struct!(RevocationPage { digest, digests, is_due, known, @13 erasures, @14 recipients });
wire_struct!(ShardErasures { digest, has_sessions, results_clock_ms, oldest_result_ms });

wire_enum!(Intent { 0 => Read, 1 => Create });

wire_enum!(Query {
    0 => Get { key, projection },
    1 => Scan { namespace, filter, from, count, until },
    2 => Count { namespace, filter },
    3 => CountSlot { slot, namespace },
    4 => RevocationEpoch { namespace, user },
    5 => Random { namespace, seed },
    6 => GetAtHome { key, projection },
    7 => GetSince { key, projection, token },
    8 => Slots { slots, copy },
    @4 9 => Revocations { of },
    @7 10 => GetCopy { key, projection },
    @12 11 => GetLeased { key, projection, by, intent },
    @12 12 => Recall { key },
});

wire_enum!(Answer {
    0 => Record[view],
    1 => Page { lines, next },
    2 => Total { sessions, bytes, @7 expiring },
    3 => Epoch[epoch],
    4 => Seen { view, token, age_ms },
    5 => Elsewhere[home],
    6 => SlotMoved { to },
    7 => Slots[page],
    @4 8 => EndedElsewhere[home],
    @4 9 => Revocations[page],
    @11 10 => Withheld[region],
    @12 11 => Leased { view, token, rivals },
});
