//! The binary form of a region's agreed state.

use super::{Reader, Wire, WireError, Writer};
use crate::{wire_enum, wire_struct};
use sojourn_core::{
    SlotTable,
    clock::Reading,
    logins::Eviction,
    migration::{Migration, Moving, Phase},
    minted_ids::MintKey,
    node_count::{Advice, Reason, Situation},
    placement::GroupName,
    policy::{
        Abroad, AfterDestroy, ConcurrentSaves, Consistency, Envelope, FieldsFormat, GuestIds, LoginLimits, LogoutAck,
        Namespace, Policy, Reads, Stay,
    },
    rebalancing::Rebalancing,
    region::{
        Addresses, Adopted, Delegate, ErasurePass, ErasureStage, Member, NamespaceDefaults, OtherKey, RegionCommand,
        RegionOutcome, RegionRefusal, RegionState, SlotMoves, WantedMove,
    },
    session_keys::SessionKeys,
    zones::Zones,
};

/// A setting with two values, of which versions without it mean the first.
macro_rules! wire_switch {
    ($name:ident: $off:ident, $on:ident) => {
        impl Wire for $name {
            fn put(&self, out: &mut Writer) {
                (*self == Self::$on).put(out);
            }
            fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
                Ok(if bool::take(input)? { Self::$on } else { Self::$off })
            }
            fn may_be_left_out(&self) -> bool {
                *self == Self::$off
            }
        }
    };
}

impl Wire for SlotTable {
    fn put(&self, out: &mut Writer) {
        let ranges: Vec<_> = self.ranges().into_iter().map(|(_, last, shard)| (last, shard)).collect();
        ranges.put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let ranges: Vec<(u16, sojourn_core::ShardId)> = Wire::take(input)?;
        let mut shards = Vec::new();
        for (last, shard) in ranges {
            let length = usize::from(last) + 1;
            if length <= shards.len() || length > usize::from(sojourn_core::ids::SLOTS) {
                return Err(WireError::Invalid("a slot table"));
            }
            shards.resize(length, shard);
        }
        Self::from_shards(shards).ok_or(WireError::Invalid("a slot table"))
    }
}

impl Wire for MintKey {
    fn put(&self, out: &mut Writer) {
        out.extend_from_slice(self.bytes());
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        input.array().map(Self::new)
    }
}

impl Wire for OtherKey {
    /// It comes last wherever it is, and nothing stands for no key: so states are read that have no place for it.
    fn put(&self, out: &mut Writer) {
        match self {
            Self::None => {}
            Self::Next(key) => {
                out.push(1);
                key.put(out);
            }
            Self::Before { key, until } => {
                out.push(2);
                key.put(out);
                until.put(out);
            }
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let kind = input.rest().first().copied();
        if !matches!(kind, Some(1 | 2)) {
            return Ok(Self::None);
        }
        input.bytes(1)?;
        let key = Wire::take(input)?;
        Ok(if kind == Some(1) { Self::Next(key) } else { Self::Before { key, until: Wire::take(input)? } })
    }
    fn may_be_left_out(&self) -> bool {
        // Nodes that know nothing of it would refuse its ids.
        *self == Self::None
    }
}

wire_struct!(Addresses { peers, resp, grpc, http });
wire_struct!(Member { id, name, addresses, draining, disk });
wire_enum!(GroupName { 0 => System, 1 => Shard[shard] });
wire_struct!(Namespace { id, name, policy });
wire_enum!(AfterDestroy { 0 => Create, 1 => Refuse, @14 2 => Anonymous });
wire_enum!(FieldsFormat { 0 => Opaque, 1 => Json, @14 2 => Auto });
wire_enum!(Reads { 0 => Anywhere, 1 => Home });
wire_struct!(Policy {
    idle_timeout_ms,
    idle_timeout_ms_max,
    absolute_ms,
    foreign_absolute_ms,
    touch_interval_ms,
    foreign_ids,
    after_destroy,
    size_warn_bytes,
    size_error_bytes,
    size_bytes_max,
    sessions_max,
    bytes_max,
    password_hash,
    database,
    fields,
    user_path,
    label_paths,
    redact,
    ack_regions,
    reads,
    wait_fresh_ms,
    travel,
    @5 moving,
    @7 envelope,
    @7 concurrent_saves,
    @11 stay,
    @11 abroad,
    @12 consistency,
    @13 logout_ack,
    @13 former_touch_intervals,
    @14 login_limits,
    @15 guest_ids,
    @15 session_keys,
});
// Nodes that know nothing of it would take every key for a session.
wire_struct!(SessionKeys { patterns }, may_be_left_out: |keys| keys.patterns.is_empty());
// Nodes that know nothing of it would take guests for one user.
wire_struct!(GuestIds { ids }, may_be_left_out: |guests| guests.ids.is_empty());
wire_struct!(LoginLimits { lifetime_ms, sessions_per_user, @15 eviction }, may_be_left_out: |limits| *limits == LoginLimits::default());

wire_switch!(Eviction: Oldest, LeastRecentlyUsed);

impl Wire for LogoutAck {
    fn put(&self, out: &mut Writer) {
        match self {
            Self::Geo => out.push(0),
            Self::Local => out.push(1),
            Self::Users => {
                out.need(15);
                out.push(2);
            }
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        match input.varint()? {
            0 => Ok(Self::Geo),
            1 => Ok(Self::Local),
            2 => Ok(Self::Users),
            tag => Err(WireError::UnknownTag { of: "LogoutAck", tag }),
        }
    }
    fn may_be_left_out(&self) -> bool {
        *self == Self::Geo
    }
}

impl Wire for Consistency {
    fn put(&self, out: &mut Writer) {
        out.push(match self {
            Self::Bounded => 0,
            Self::Strong => 1,
            Self::Local => 2,
        });
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        match input.varint()? {
            0 => Ok(Self::Bounded),
            1 => Ok(Self::Strong),
            2 => Ok(Self::Local),
            tag => Err(WireError::UnknownTag { of: "Consistency", tag }),
        }
    }
    /// Nodes that know nothing of leases would not recall them.
    fn may_be_left_out(&self) -> bool {
        *self == Self::Bounded
    }
}

// Nodes that know nothing of areas would copy everything everywhere.
wire_switch!(Stay: Anywhere, Area);
wire_switch!(Abroad: Forward, Refuse);
wire_switch!(ConcurrentSaves: LastWins, Merge);

// Nodes that know nothing of it would store and answer values as they are.
wire_struct!(Envelope { compress, seal, key, is_used }, may_be_left_out: |envelope| *envelope == Envelope::default());

// Nodes that know nothing of a migration would answer without the other store.
wire_struct!(Moving { epoch, migration }, may_be_left_out: |moving| moving.migration.is_none());
wire_struct!(Migration {
    store, region, phase, target, percent, falls_back, is_copied, paused, since, @12 is_held, @12 other_stores
});
wire_enum!(Phase { 1 => Relayed, 2 => Sampled, 3 => Copied, 4 => Switched, 5 => Alone });
wire_enum!(Reason { 0 => Busy, 1 => Idle, 2 => Steady, 3 => Settling, 4 => Least });
wire_struct!(Situation { nodes, replicas, busy_permille, settled });
wire_struct!(Advice { wanted, situation, reason });
wire_struct!(Reading { wall_ms, time_ms, is_steady });
wire_struct!(Rebalancing { paused, bytes_per_s_max });

wire_struct!(RegionState {
    world,
    region,
    name,
    mint_key,
    slots,
    members,
    replicas,
    placement,
    as_founded,
    rebalancing,
    namespaces,
    next_node,
    next_namespace,
    delegate,
    adopted,
    slot_moves,
    @6 users,
    @13 indexed_paths,
    @13 erasure_passes,
    @14 serves_in_isolation,
    @14 zones,
    @14 forming,
    @15 defaults,
    // Has to stay last: `OtherKey::None` has no bytes.
    @7 other_key,
});
wire_struct!(Zones { by_node });
wire_struct!(NamespaceDefaults { consistency, rehoming });
wire_enum!(ErasureStage { 0 => Records, 1 => Files });
wire_struct!(ErasurePass { digest, began_at });
wire_struct!(SlotMoves { last, changes, wanted });
wire_struct!(WantedMove { from, to, slots, left, given_up });
wire_struct!(Adopted { version, versions, dropped, @6 users });
wire_struct!(Delegate { voter, mark });

wire_enum!(RegionCommand {
    0 => Found { world, region, name, mint_key, shard_count, spread, replicas, members, @15 defaults },
    1 => AddMember { name, addresses, disk },
    2 => MoveMember { id, addresses },
    3 => DrainMember { id, draining },
    4 => RemoveMember { id },
    5 => CreateNamespace { name, policy },
    6 => SetNamespace { name, policy },
    7 => DropNamespace { name },
    8 => AdmitMember { id, disk },
    9 => Place { group, over, voters },
    10 => Delegate { over, voter, mark },
    11 => SetRebalancing { paused, bytes_per_s_max },
    12 => AdoptNamespaces { version, namespaces },
    13 => ForgetNamespace { id },
    14 => MoveSlots { from, to, first, last },
    15 => ServeSlots { number, slots },
    16 => CloseSlots { number, slots },
    17 => GiveSlotsUp { number },
    18 => SpreadSlots { over },
    @6 19 => PutUser { name, over, user },
    @6 20 => DropUser { name },
    @6 21 => AdoptUsers { version, users },
    @7 22 => ChangeMintKeys { over, key, other },
    @13 90 => SetIndexedPaths { paths },
    @13 91 => RecordErasure { stage, pass },
    @14 96 => SetIsolation { keeps_serving },
    @14 120 => SetZone { id, zone },
    @14 121 => AddShards { shards },
    @14 122 => ShardsFormed { shards },
});

wire_enum!(RegionOutcome { 0 => Done, 1 => Node[node], 2 => Namespace[namespace], 3 => Refused[refusal], 4 => SlotMove[number] });

wire_enum!(RegionRefusal {
    0 => Founded { name },
    1 => UnknownNode[node],
    2 => NodeNameTaken[name],
    3 => UnknownNamespace[name],
    4 => NamespaceExists[name],
    5 => BadNamespaceName[name],
    6 => DatabaseTaken { database, owner },
    7 => DefaultNamespace,
    8 => DiskChanged[node],
    9 => Placement,
    12 => SlotMovesWait,
    13 => UnknownShard[shard],
    14 => NoSlots,
    15 => SlotElsewhere { slot, shard },
    16 => SlotMoves { slot },
    17 => UnknownSlotMove[number],
    18 => LastSlots[shard],
    19 => Spread { shards },
    @5 20 => NamespaceChanged[name],
    @6 21 => User[refusal],
    @14 120 => ShardCount { shards },
});
