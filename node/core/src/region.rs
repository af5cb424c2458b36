//! The agreed state of a region besides its sessions: members, slot table and namespaces. Replicated by the system
//! group.

mod growth;
mod mint_keys;
mod namespaces;
mod slots;
mod user_index;
mod users;

pub use crate::policy::{DEFAULT_NAMESPACE, DEFAULT_NAMESPACE_NAME};
pub use growth::SHARDS_MAX;
pub use mint_keys::{KeyStep, OtherKey, SaidKeys};
pub use namespaces::{Adopted, Contradiction, NamespaceDefaults};
pub use slots::{SLOT_MOVES_MAX, SlotMoves, WantedMove};
pub use user_index::VOLATILE_INDEX;

use crate::{
    access::{self, User, UserRefusal, Users},
    control::WorldNamespace,
    ids::{NamespaceId, NodeId, RegionId, ShardId, Slot, SlotTable, Stamp},
    minted_ids::MintKey,
    placement::{self, GroupName},
    policy::{Namespace, Policy, default_namespace},
    rebalancing::Rebalancing,
    zones::Zones,
};
use std::collections::{BTreeMap, BTreeSet};

/// The addresses of a node, each as `host:port`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// For other nodes of the region.
    pub peers: String,
    /// For Redis clients.
    pub resp: String,
    /// For gRPC clients.
    pub grpc: String,
    /// For probes, metrics and the dashboard.
    pub http: String,
}

/// A node of the region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its number, which is never reused.
    pub id: NodeId,
    /// Its name, such as `na-1`.
    pub name: String,
    /// Its addresses.
    pub addresses: Addresses,
    /// Whether its leaderships and replicas are being moved to other nodes.
    pub draining: bool,
    /// A random number drawn when its data directory was created. A node that presents another one has lost its disk.
    /// `None` until the node has joined; before that it has not voted anywhere.
    pub disk: Option<u128>,
}

/// The region's agreed state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionState {
    /// The world's id, drawn when the world was founded; nodes of another world are refused.
    pub world: u128,
    /// The region's number in the world.
    pub region: RegionId,
    /// Its name, such as `na`.
    pub name: String,
    /// The secret with which the region signs the ids that it mints. [`Self::provenance`] recognises them.
    pub mint_key: MintKey,
    /// The shard of each slot.
    pub slots: SlotTable,
    /// Nodes, by number.
    pub members: BTreeMap<NodeId, Member>,
    /// The number of voters that each group should have.
    pub replicas: u32,
    /// The voters planned for each group; the group's leader carries the plan out.
    pub placement: BTreeMap<GroupName, BTreeSet<NodeId>>,
    /// Groups whose placement was never changed. Only these may be bootstrapped by their nodes.
    pub as_founded: BTreeSet<GroupName>,
    /// How replicas are moved.
    pub rebalancing: Rebalancing,
    /// Namespaces, by number.
    pub namespaces: BTreeMap<NamespaceId, Namespace>,
    /// The next node number; all higher ones are unused.
    pub next_node: u64,
    /// The next namespace number; all higher ones are unused.
    pub next_namespace: u32,
    /// The node that votes for the region in the world's control group; `None` in a world of one region.
    pub delegate: Option<Delegate>,
    /// The namespaces that come from the world's state; empty in a world of one region.
    pub adopted: Adopted,
    /// Slots that are being moved between shards.
    pub slot_moves: SlotMoves,
    /// Users: the region's own while it is alone, the world's if it belongs to a world.
    pub users: Users,
    /// The other key whose ids the region takes, while `world.secret` changes.
    pub other_key: OtherKey,
    /// The `user_path` by which all of this region's sessions in a namespace are indexed.
    pub indexed_paths: BTreeMap<NamespaceId, String>,
    /// The last completed pass of each stage of erasing users.
    pub erasure_passes: BTreeMap<ErasureStage, ErasurePass>,
    /// Whether an operator has told this region to keep serving without a lease, until it has reconnected.
    pub serves_in_isolation: bool,
    /// The zones of the members. They are not part of [`Member`], which joining nodes of any version decode.
    pub zones: Zones,
    /// Added shards that have not elected a leader yet. Their placement is fixed, so that all their nodes bootstrap the same group.
    pub forming: BTreeSet<ShardId>,
    /// What its namespaces begin with while it is the only region.
    pub defaults: NamespaceDefaults,
}

/// The node that votes for its region in the world's control group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delegate {
    /// The node.
    pub voter: NodeId,
    /// A random number drawn when the first delegate was named, and kept since. It distinguishes the region from
    /// another one that is founded under its name.
    pub mark: u128,
}

/// What a region removes of erased users, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ErasureStage {
    /// Sessions and conflict log entries.
    Records,
    /// What is left of them in logs, snapshots and engine files.
    Files,
}

/// One pass of an [`ErasureStage`], which covers all erasures that were known when it began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErasurePass {
    /// See [`crate::State::erasure_digest`].
    pub digest: u64,
    /// When it began.
    pub began_at: Stamp,
}

impl Default for RegionState {
    /// A region that has not been founded.
    fn default() -> Self {
        Self {
            world: 0,
            region: RegionId(0),
            name: String::new(),
            mint_key: MintKey::default(),
            slots: SlotTable::even(1),
            members: BTreeMap::new(),
            replicas: 3,
            placement: BTreeMap::new(),
            as_founded: BTreeSet::new(),
            rebalancing: Rebalancing::default(),
            namespaces: BTreeMap::from([(DEFAULT_NAMESPACE, default_namespace())]),
            next_node: 1,
            next_namespace: 1,
            delegate: None,
            adopted: Adopted::default(),
            slot_moves: SlotMoves::default(),
            users: Users::new(),
            other_key: OtherKey::None,
            indexed_paths: BTreeMap::new(),
            erasure_passes: BTreeMap::new(),
            serves_in_isolation: false,
            zones: Zones::default(),
            forming: BTreeSet::new(),
            defaults: NamespaceDefaults::default(),
        }
    }
}

/// A change of the region's agreed state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionCommand {
    /// The first entry of a region. Refused if the region was founded before.
    Found {
        /// The world's id.
        world: u128,
        /// The region's number.
        region: RegionId,
        /// The region's name.
        name: String,
        /// The region's minting key, drawn at random.
        mint_key: MintKey,
        /// The number of shards.
        shard_count: u32,
        /// The number of shards that share the slots. Each of the others has one slot until slots are moved.
        spread: u32,
        /// The number of voters that each group should have.
        replicas: u32,
        /// The founding members, with numbers assigned by the caller.
        members: Vec<Member>,
        /// See [`RegionState::defaults`].
        defaults: NamespaceDefaults,
    },
    /// Adds a node, or returns the number of the member with this disk. Without a disk, reserves a number for the
    /// node that joins with this name.
    AddMember {
        /// Its name.
        name: String,
        /// Its addresses.
        addresses: Addresses,
        /// Its disk's id, if it has joined.
        disk: Option<u128>,
    },
    /// Records the disk of a member before it votes for the first time. Refused if it had another disk before.
    AdmitMember {
        /// The node.
        id: NodeId,
        /// Its disk's id.
        disk: u128,
    },
    /// Changes the addresses of a node.
    MoveMember {
        /// The node.
        id: NodeId,
        /// Its new addresses.
        addresses: Addresses,
    },
    /// Records the zone that a node is configured with.
    SetZone {
        /// The node.
        id: NodeId,
        /// Its zone, if it has one.
        zone: Option<String>,
    },
    /// Starts or stops draining a node.
    DrainMember {
        /// The node.
        id: NodeId,
        /// Whether to drain it.
        draining: bool,
    },
    /// Removes a node.
    RemoveMember {
        /// The node.
        id: NodeId,
    },
    /// Sets the voters planned for a group. Refused if the current plan is not `over`.
    Place {
        /// The group.
        group: GroupName,
        /// The plan that is replaced.
        over: BTreeSet<NodeId>,
        /// The new voters.
        voters: BTreeSet<NodeId>,
    },
    /// Names the node that votes for the region in the world's control group. Refused if the current one is not
    /// `over`.
    Delegate {
        /// The node that is replaced.
        over: Option<NodeId>,
        /// The new node.
        voter: NodeId,
        /// A random number; only the first one is kept.
        mark: u128,
    },
    /// Changes how replicas are moved; `None` keeps a setting.
    SetRebalancing {
        /// Whether to pause rebalancing.
        paused: Option<bool>,
        /// The maximum rate at which each node sends snapshots, in bytes per second; 0 for no limit.
        bytes_per_s_max: Option<u64>,
    },
    /// Creates a namespace.
    CreateNamespace {
        /// Its name: 1 to 64 of `a-z A-Z 0-9 _ -`.
        name: String,
        /// Its settings.
        policy: Policy,
    },
    /// Replaces a namespace's policy.
    SetNamespace {
        /// The namespace.
        name: String,
        /// The new policy.
        policy: Policy,
    },
    /// Drops a namespace; the default one cannot be dropped.
    DropNamespace {
        /// The namespace.
        name: String,
    },
    /// Adopts the world's namespaces, unless a later version was adopted. The region's own namespaces are kept.
    AdoptNamespaces {
        /// The version of the world's state.
        version: u64,
        /// All namespaces of the world.
        namespaces: BTreeMap<NamespaceId, WorldNamespace>,
    },
    /// Records that the sessions of a namespace which the world has dropped are destroyed.
    ForgetNamespace {
        /// The namespace.
        id: NamespaceId,
    },
    /// Adds or changes a user.
    PutUser {
        /// The user's name.
        name: String,
        /// The version that is replaced; 0 for a new user.
        over: u64,
        /// The user.
        user: Box<User>,
    },
    /// Removes a user.
    DropUser {
        /// The user's name.
        name: String,
    },
    /// Adopts the world's users, unless a later version was adopted.
    AdoptUsers {
        /// The version of the world's state.
        version: u64,
        /// All users of the world.
        users: Users,
    },
    /// Adds shards without slots. Those that exist already are left as they are.
    AddShards {
        /// The first voters of each.
        shards: BTreeMap<ShardId, BTreeSet<NodeId>>,
    },
    /// Records that added shards have elected a leader.
    ShardsFormed {
        /// The shards.
        shards: BTreeSet<ShardId>,
    },
    /// Requests that slots be moved to another shard. Answers the number of the move.
    MoveSlots {
        /// The shard that serves them.
        from: ShardId,
        /// The shard that should serve them.
        to: ShardId,
        /// The first slot.
        first: Slot,
        /// The last one.
        last: Slot,
    },
    /// Requests moves of slots so that the first `over` shards share them evenly, and each of the others has one.
    /// Refused while other slots are being moved. Answers the number of the last move, if any is needed.
    SpreadSlots {
        /// The number of shards.
        over: u32,
    },
    /// Records that the target shard now serves these slots. The node that carries out the move has seen that in the
    /// target's log.
    ServeSlots {
        /// The move.
        number: u64,
        /// The slots.
        slots: BTreeSet<Slot>,
    },
    /// Records that a move is finished for these slots, whichever shard they are on.
    CloseSlots {
        /// The move.
        number: u64,
        /// The slots.
        slots: BTreeSet<Slot>,
    },
    /// Cancels a move for all slots that have not moved yet.
    GiveSlotsUp {
        /// The move.
        number: u64,
    },
    /// Changes the keys for minted ids.
    ChangeMintKeys {
        /// The key that signs at present; if it is another one, nothing changes.
        over: MintKey,
        /// The key that signs from now on.
        key: MintKey,
        /// The other one.
        other: OtherKey,
    },
    /// Sets [`RegionState::serves_in_isolation`].
    SetIsolation {
        /// The new value.
        keeps_serving: bool,
    },
    /// Records a completed pass of erasing users.
    RecordErasure {
        /// What was removed.
        stage: ErasureStage,
        /// For which erasures.
        pass: ErasurePass,
    },
    /// Replaces [`RegionState::indexed_paths`].
    SetIndexedPaths {
        /// The paths.
        paths: BTreeMap<NamespaceId, String>,
    },
}

/// The answer to a region command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionOutcome {
    /// The command was applied.
    Done,
    /// The node's number.
    Node(NodeId),
    /// The namespace's number.
    Namespace(NamespaceId),
    /// The number of a slot move.
    SlotMove(u64),
    /// Nothing changed, for this reason.
    Refused(RegionRefusal),
}

/// Why a region command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegionRefusal {
    /// The region was founded before.
    #[error("the region has already been bootstrapped as {name}")]
    Founded {
        /// Its name.
        name: String,
    },
    /// No node has this number.
    #[error("no node {0:?} in this region; `sojourn cluster members` lists them")]
    UnknownNode(NodeId),
    /// Another node has this name.
    #[error("the node name {0} is already in use; give the new node a different name")]
    NodeNameTaken(String),
    /// The node has lost its disk, or another node uses its number.
    #[error(
        "node {} was registered with another data directory. If it has lost its disk, it must not vote under its old \
         identity: run `sojourn cluster remove-node {} --force`, then start it with an empty data directory and \
         `--join`", .0.0, .0.0
    )]
    DiskChanged(NodeId),
    /// The plan was changed in the meantime, or one of the nodes is not a member.
    #[error("the group's placement was changed concurrently")]
    Placement,
    /// No namespace has this name.
    #[error("no namespace {0}; `sojourn namespace list` shows them")]
    UnknownNamespace(String),
    /// A namespace with this name exists.
    #[error("the namespace {0} exists; change it with `sojourn namespace set`")]
    NamespaceExists(String),
    /// Not a valid namespace name.
    #[error("{0:?} is not a valid namespace name: use 1 to 64 letters, digits, `_` or `-`")]
    BadNamespaceName(String),
    /// Two namespaces cannot have the same database number.
    #[error("the namespace {owner} already has database {database}")]
    DatabaseTaken {
        /// The number for `SELECT`.
        database: u32,
        /// The name of the namespace that has it.
        owner: String,
    },
    /// Too many slot moves are waiting.
    #[error(
        "{SLOT_MOVES_MAX} slot migrations are already queued; wait for some to finish (`sojourn cluster status` \
         shows them)"
    )]
    SlotMovesWait,
    /// The region has fewer shards than this, or the number is 0.
    #[error(
        "this region has {shards} shards: spread its slots over 1 to {shards} of them, or run `sojourn cluster add-shards`"
    )]
    Spread {
        /// The number of shards.
        shards: u32,
    },
    /// The region cannot have that many shards, or that few.
    #[error(
        "this region has {shards} shards and can grow to {SHARDS_MAX}. Shards cannot be removed: to use fewer, run \
         `sojourn cluster spread`"
    )]
    ShardCount {
        /// The number of shards.
        shards: u32,
    },
    /// No shard has this number.
    #[error("no shard {} in this region; `sojourn cluster status` lists them", .0.0)]
    UnknownShard(ShardId),
    /// The request does not name two different shards and a valid range.
    #[error("nothing to move: specify two different shards and an ascending slot range, such as 0-4095")]
    NoSlots,
    /// The shard would have no slots left.
    #[error("a shard must keep at least one slot, and these are the last slots of shard {}", .0.0)]
    LastSlots(ShardId),
    /// Another shard has the slot.
    #[error("slot {slot} belongs to shard {}; `sojourn cluster status` shows the slots of each shard", .shard.0)]
    SlotElsewhere {
        /// The slot.
        slot: u16,
        /// The shard that has it.
        shard: ShardId,
    },
    /// The slot is being moved already.
    #[error(
        "slot {slot} is already migrating; wait for that move, or stop it with `sojourn cluster move-slots --stop`"
    )]
    SlotMoves {
        /// The slot.
        slot: u16,
    },
    /// No slot move has this number.
    #[error("no slot migration {0}; `sojourn cluster status` shows those in progress")]
    UnknownSlotMove(u64),
    /// The default namespace cannot be dropped.
    #[error("the default namespace cannot be dropped")]
    DefaultNamespace,
    /// The change was decided on an older state.
    #[error(
        "the namespace {0} was modified concurrently: review its settings, then run the command again if it still \
         applies"
    )]
    NamespaceChanged(String),
    /// A change of users.
    #[error(transparent)]
    User(#[from] UserRefusal),
}

impl RegionState {
    /// Whether a key's namespace counts it among its sessions.
    pub fn is_session(&self, key: &crate::Key) -> bool {
        self.namespaces.get(&key.namespace()).is_none_or(|namespace| namespace.policy.is_session(key.id()))
    }

    /// Applies one change.
    pub fn apply(&mut self, command: RegionCommand) -> RegionOutcome {
        let sets_policy = matches!(command, RegionCommand::SetNamespace { .. } | RegionCommand::AdoptNamespaces { .. });
        let before = sets_policy.then(|| self.namespaces.clone());
        let outcome = self.change(command).unwrap_or_else(RegionOutcome::Refused);
        before.iter().for_each(|before| self.forget_outdated_indexes(before));
        outcome
    }

    fn change(&mut self, command: RegionCommand) -> Result<RegionOutcome, RegionRefusal> {
        match command {
            RegionCommand::Found {
                world,
                region,
                name,
                mint_key,
                shard_count,
                spread,
                replicas,
                members,
                defaults,
            } => {
                if self.world != 0 {
                    return Err(RegionRefusal::Founded { name: self.name.clone() });
                }
                self.world = world;
                self.region = region;
                self.name = name;
                self.mint_key = mint_key;
                self.slots = SlotTable::spread(shard_count, spread);
                self.next_node = members.iter().map(|member| member.id.0 + 1).max().unwrap_or(1);
                self.members = members.into_iter().map(|member| (member.id, member)).collect();
                self.replicas = replicas;
                self.placement = placement::found(&self.members, (0..shard_count).map(ShardId), replicas);
                self.as_founded = self.placement.keys().copied().collect();
                self.set_defaults(defaults);
            }
            RegionCommand::AddMember { name, addresses, disk } => return self.add_member(name, addresses, disk),
            RegionCommand::AdmitMember { id, disk } => {
                if *self.member(id)?.disk.get_or_insert(disk) != disk {
                    return Err(RegionRefusal::DiskChanged(id));
                }
            }
            RegionCommand::Place { group, over, voters } => {
                let members = voters.iter().all(|voter| self.members.contains_key(voter));
                if self.placement.get(&group) != Some(&over) || !members || voters.is_empty() {
                    return Err(RegionRefusal::Placement);
                }
                self.placement.insert(group, voters);
                self.as_founded.remove(&group);
            }
            RegionCommand::Delegate { over, voter, mark } => {
                self.member(voter)?;
                if self.delegate.map(|delegate| delegate.voter) != over {
                    return Err(RegionRefusal::Placement);
                }
                let mark = self.delegate.map_or(mark, |delegate| delegate.mark);
                self.delegate = Some(Delegate { voter, mark });
            }
            RegionCommand::MoveMember { id, addresses } => self.member(id)?.addresses = addresses,
            RegionCommand::DrainMember { id, draining } => self.member(id)?.draining = draining,
            RegionCommand::RemoveMember { id } => {
                self.members.remove(&id).ok_or(RegionRefusal::UnknownNode(id))?;
                self.zones.by_node.remove(&id);
            }
            RegionCommand::SetZone { id, zone } => {
                self.member(id)?;
                self.zones.by_node.remove(&id);
                self.zones.by_node.extend(zone.map(|zone| (id, zone)));
            }
            RegionCommand::SetRebalancing { paused, bytes_per_s_max } => {
                let now = &mut self.rebalancing;
                now.paused = paused.unwrap_or(now.paused);
                now.bytes_per_s_max = bytes_per_s_max.unwrap_or(now.bytes_per_s_max);
            }
            RegionCommand::CreateNamespace { name, policy } => return self.create_namespace(name, policy),
            RegionCommand::SetNamespace { name, policy } => return self.set_namespace(name, policy),
            RegionCommand::DropNamespace { name } => return self.drop_namespace(&name),
            RegionCommand::AdoptNamespaces { version, namespaces } => self.adopt_namespaces(version, namespaces),
            RegionCommand::ForgetNamespace { id } => {
                self.adopted.dropped.remove(&id);
            }
            RegionCommand::PutUser { name, over, user } => access::put_user(&mut self.users, name, over, *user)?,
            RegionCommand::DropUser { name } => access::drop_user(&mut self.users, &name)?,
            RegionCommand::AdoptUsers { version, users } => self.adopt_users(version, users),
            RegionCommand::MoveSlots { from, to, first, last } => return self.move_slots((from, to), (first, last)),
            RegionCommand::AddShards { shards } => self.add_shards(shards)?,
            RegionCommand::ShardsFormed { shards } => self.forming.retain(|shard| !shards.contains(shard)),
            RegionCommand::SpreadSlots { over } => return self.spread_slots(over),
            RegionCommand::ServeSlots { number, slots } => self.serve_slots(number, &slots),
            RegionCommand::CloseSlots { number, slots } => self.close_slots(number, &slots),
            RegionCommand::GiveSlotsUp { number } => self.give_slots_up(number)?,
            RegionCommand::ChangeMintKeys { over, key, other } => self.change_mint_keys(&over, key, other),
            RegionCommand::SetIsolation { keeps_serving } => self.serves_in_isolation = keeps_serving,
            RegionCommand::SetIndexedPaths { paths } => self.indexed_paths = paths,
            RegionCommand::RecordErasure { stage, pass } => self.erasure_passes.extend([(stage, pass)]),
        }
        Ok(RegionOutcome::Done)
    }

    /// The nodes that may be given replicas, leads and votes: they have joined, and are not being drained.
    pub fn able_nodes(&self) -> BTreeSet<NodeId> {
        let able = self.members.values().filter(|member| member.disk.is_some() && !member.draining);
        able.map(|member| member.id).collect()
    }

    /// The node that should replace the current delegate to the control group, if any. The delegate stays until its
    /// node is removed, drained or `unhealthy`. One of the `nominees` is preferred, since they have a replica.
    pub fn next_delegate(&self, nominees: &BTreeSet<NodeId>, unhealthy: &BTreeSet<NodeId>) -> Option<NodeId> {
        let current = self.delegate.map(|delegate| delegate.voter);
        let rank = |node: &NodeId| (unhealthy.contains(node), Some(*node) != current, !nominees.contains(node));
        self.able_nodes().into_iter().min_by_key(rank).filter(|node| Some(*node) != current)
    }

    fn add_member(
        &mut self,
        name: String,
        addresses: Addresses,
        disk: Option<u128>,
    ) -> Result<RegionOutcome, RegionRefusal> {
        let known = self.members.values().find(|member| disk.is_some() && member.disk == disk);
        if let Some(member) = known {
            return Ok(RegionOutcome::Node(member.id));
        }
        if let Some(member) = self.members.values_mut().find(|member| member.name == name) {
            // A number that was reserved for this name, and is not in use yet.
            if member.disk.is_some() {
                return Err(RegionRefusal::NodeNameTaken(name));
            }
            member.disk = disk;
            member.addresses = addresses;
            return Ok(RegionOutcome::Node(member.id));
        }
        let id = NodeId(self.next_node);
        self.next_node += 1;
        self.members.insert(id, Member { id, name, addresses, draining: false, disk });
        Ok(RegionOutcome::Node(id))
    }

    fn member(&mut self, id: NodeId) -> Result<&mut Member, RegionRefusal> {
        self.members.get_mut(&id).ok_or(RegionRefusal::UnknownNode(id))
    }

    /// What a node is called: its name or, if the region has no such member, its number.
    pub fn node_name(&self, node: NodeId) -> String {
        self.members.get(&node).map_or_else(|| format!("node {}", node.0), |member| member.name.clone())
    }

    /// Whether the node is a former member. Numbers are never reused, so this can be computed.
    pub fn has_removed(&self, node: NodeId) -> bool {
        self.world != 0 && node.0 < self.next_node && !self.members.contains_key(&node)
    }
}
