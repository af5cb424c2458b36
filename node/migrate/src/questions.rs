//! What the movers of different nodes ask each other.

use crate::{
    dispatch::{KeyTask, Results},
    mover::SessionMover,
    store_tasks::StoreTask,
    survey::Survey,
};
use futures::future::{BoxFuture, join_all};
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{Key, NamespaceId, NodeId, RegionId};
use sojourn_proto::{
    wire::{decode_all, encode},
    wire_enum, wire_struct,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a node may take for a page of sessions.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long it may take to say something about itself.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long it may take for a part of a client's request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// How much longer another region may take.
const WAN_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a node waits for writes in flight, or for replication.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The replies of several nodes, by their names; or of a region that could not be asked, by a description of it.
pub(crate) type Replies = BTreeMap<String, Result<Reply, String>>;

/// A question. Those after `Check` need data format 12.
#[derive(Clone, Debug, PartialEq)]
pub enum Question {
    /// Before format 12: compare sessions of one namespace, whose shards the node leads, and bring them in line if `write`.
    Reconcile { keys: Vec<Key>, write: bool },
    /// How the node sees a namespace's migration.
    Report { namespace: NamespaceId },
    /// Before format 12: let nobody write, and follow up all notes, until the node knows a later change of the namespace's migration than `epoch`.
    Hold { namespace: NamespaceId, epoch: u64 },
    /// Whether the node reaches a store with these settings.
    Check { store: BTreeMap<String, String> },
    /// Ask all nodes of the region this encoded question.
    AskAll { question: Box<[u8]> },
    /// Carry out a task for sessions from the old store of `home`, in one shard that the node leads.
    Work { home: RegionId, keys: Vec<Key>, task: KeyTask },
    /// As `Work`, for sessions of any shard of the region.
    Dispatch { home: RegionId, keys: Vec<Key>, task: KeyTask },
    /// Carry out a task at the old store of `home`.
    AtStore { namespace: NamespaceId, home: RegionId, task: StoreTask },
    /// Wait until the node knows the migration's change `epoch`, and the writes that began before have ended. Then follow up all
    /// notes, if asked to.
    Drain { namespace: NamespaceId, epoch: u64, follows_up: bool },
    /// Wait until the node's shards have what other regions have logged so far.
    CatchUp,
}

/// The answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// It did not work, for this reason.
    Failed(String),
    /// What a comparison found.
    Tally(Tally),
    /// A node's view of a migration.
    Report(Report),
    /// A store that can be reached.
    Checked(Checked),
    /// The node has done it.
    Done,
    /// The encoded reply of each node, with its name.
    All(Vec<(String, Box<[u8]>)>),
    /// What a task answers, encoded.
    Results(Results),
}

/// What a comparison found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// How many sessions were looked at.
    pub seen: u64,
    /// How many were the same in both stores.
    pub same: u64,
    /// How many differed, without those that are on their way to the other store or cannot go there.
    pub different: u64,
    /// How many could not be read.
    pub unreadable: u64,
    /// Why the last of them could not.
    pub reason: Option<String>,
}

/// A node's view of a migration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of the last change that the node has taken in.
    pub epoch: u64,
    /// What the old store answers, if it gives trouble.
    pub trouble: Option<String>,
}

/// A store that can be reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Its name and version.
    pub version: String,
    /// What should be known before sessions move.
    pub warnings: Vec<String>,
    /// About how many sessions it has.
    pub sessions: u64,
    /// How many of a sample could be read.
    pub readable: u64,
    /// How many of them could not.
    pub unreadable: u64,
}

wire_enum!(Question {
    0 => Reconcile { keys, write },
    1 => Report { namespace },
    2 => Check { store },
    3 => Hold { namespace, epoch },
    4 => AskAll { question },
    5 => Dispatch { home, keys, task },
    6 => Drain { namespace, epoch, follows_up },
    7 => CatchUp,
    8 => Work { home, keys, task },
    9 => AtStore { namespace, home, task },
});
wire_enum!(Reply {
    0 => Failed[reason],
    1 => Tally[tally],
    2 => Report[report],
    3 => Checked[checked],
    4 => Done,
    5 => All[replies],
    6 => Results[results],
});
wire_struct!(Tally { seen, same, different, unreadable, reason });
wire_struct!(Report { epoch, trouble });
wire_struct!(Checked { version, warnings, sessions, readable, unreadable });

impl Tally {
    /// The sum of two comparisons.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            seen: self.seen + other.seen,
            same: self.same + other.same,
            different: self.different + other.different,
            unreadable: self.unreadable + other.unreadable,
            reason: other.reason.or(self.reason),
        }
    }
}

impl Question {
    fn timeout(&self) -> Duration {
        match self {
            Self::Work { task, .. } | Self::Dispatch { task, .. } if !matches!(task, KeyTask::Reconcile { .. }) => {
                REQUEST_TIMEOUT
            }
            Self::AtStore { task: StoreTask::Ping | StoreTask::RunId, .. } => REPORT_TIMEOUT,
            Self::Reconcile { .. } | Self::Work { .. } | Self::Dispatch { .. } | Self::AtStore { .. } => PAGE_TIMEOUT,
            _about_the_node => REPORT_TIMEOUT,
        }
    }
}

fn decoded(answer: &[u8]) -> Result<Reply, String> {
    match decode_all::<Reply>(answer) {
        Ok(Reply::Failed(reason)) => Err(reason),
        Ok(reply) => Ok(reply),
        Err(error) => Err(format!("the node runs a different version: {error}")),
    }
}

/// Fails with the first of these nodes that has not done what it was asked.
pub(crate) fn all_done(replies: Replies) -> Result<(), Unavailable> {
    let Some((node, reply)) = replies.into_iter().find(|(_, reply)| *reply != Ok(Reply::Done)) else { return Ok(()) };
    let reason = reply.err().unwrap_or_else(|| "the node runs a different version".to_owned());
    Err(Unavailable::OldStore { reason: format!("{node}: {reason}"), retry_after_ms: 1_000 })
}

impl SessionMover {
    pub(crate) async fn reply(&self, question: Question) -> Reply {
        let failed = |error: Unavailable| match error {
            Unavailable::POSTPONED => Reply::Failed("the sessions' shard or region is changing its primary".to_owned()),
            // The asking node adds a hint of its own.
            error => Reply::Failed(error.to_string().split("; try again in").next().unwrap_or_default().to_owned()),
        };
        let late = |what| Reply::Failed(format!("timed out waiting for {what}"));
        match question {
            Question::Reconcile { keys, write } => {
                self.reconcile(None, &keys, write).await.map_or_else(failed, |found| Reply::Tally(found.compared.0))
            }
            Question::Work { home, keys, task } => {
                self.work(home, &keys, task).await.map_or_else(failed, Reply::Results)
            }
            Question::Dispatch { home, keys, task } => {
                self.dispatch(home, keys, &task).await.map_or_else(failed, Reply::Results)
            }
            Question::AtStore { namespace, home, task } => {
                let served = self.source(namespace, Some(home)).and_then(|served| served.ok_or(Unavailable::POSTPONED));
                async { self.carry_out(&*served?, task).await }.await.map_or_else(failed, Reply::Results)
            }
            Question::Report { namespace } => {
                Reply::Report(Report { epoch: self.migration_epoch(namespace), trouble: self.trouble(namespace).await })
            }
            Question::Hold { namespace, epoch } => {
                self.hold(namespace, epoch).await.map_or_else(failed, |()| Reply::Done)
            }
            Question::Drain { namespace, epoch, follows_up } => {
                let drained = tokio::time::timeout(WAIT_MAX, self.drain(namespace, epoch, follows_up)).await;
                drained
                    .map_or_else(|_| late("writes in flight"), |drained| drained.map_or_else(failed, |()| Reply::Done))
            }
            Question::CatchUp => {
                let caught_up = tokio::time::timeout(WAIT_MAX, self.router.until_replicated()).await;
                caught_up.map_or_else(|_| late("replication from other regions"), |()| Reply::Done)
            }
            Question::Check { store } => {
                let survey = Survey::of(&store, &self.simulated, Duration::ZERO).await;
                survey.map_or_else(|error| Reply::Failed(error.to_string()), |survey| Reply::Checked(survey.checked()))
            }
            Question::AskAll { question } => match decode_all(&question) {
                Ok(Question::AskAll { .. }) | Err(_) => Reply::Failed("the question is not valid".to_owned()),
                Ok(question) => {
                    let encoded = |reply: Result<_, _>| encode(&reply.unwrap_or_else(Reply::Failed)).into();
                    let replies = self.ask_region(&question).await.into_iter();
                    Reply::All(replies.map(|(node, reply)| (node, encoded(reply))).collect())
                }
            },
        }
    }

    /// What is wrong with an old store that this region has to reach.
    async fn trouble(&self, namespace: NamespaceId) -> Option<String> {
        let asked = self.served_here().into_iter().filter(|served| served.namespace == namespace).map(async |served| {
            let trouble = served.store.trouble().await?;
            let has_name = served.migration.has_several_stores();
            Some(if has_name { format!("{}: {trouble}", self.region_label(served.home)) } else { trouble })
        });
        join_all(asked).await.into_iter().flatten().next()
    }

    /// The number of the last change of a migration that this node knows.
    pub(crate) fn migration_epoch(&self, namespace: NamespaceId) -> u64 {
        self.backend.region().namespaces.get(&namespace).map_or(0, |namespace| namespace.policy.moving.epoch)
    }

    /// Asks the mover of a node.
    ///
    /// # Errors
    /// It does not answer, or says why it cannot.
    pub(crate) async fn ask(&self, node: NodeId, question: &Question) -> Result<Reply, String> {
        let answer = self.router.ask_mover(node, &encode(question), question.timeout()).await;
        decoded(&answer.ok_or("the node is not responding")?)
    }

    /// Asks some node of another region.
    ///
    /// # Errors
    /// As [`Self::ask`].
    pub(crate) async fn ask_abroad(&self, region: RegionId, question: &Question) -> Result<Reply, String> {
        if !self.is_fenced() {
            return Err(
                "it can be asked after `sojourn cluster upgrade finalize`; until then, use a node there".to_owned()
            );
        }
        let answer = self.router.ask_mover_in(region, encode(question), question.timeout() + WAN_TIMEOUT).await;
        decoded(&answer.map_err(|error| error.to_string())?)
    }

    /// Asks all nodes of these regions.
    pub(crate) async fn ask_all(&self, regions: &BTreeSet<RegionId>, question: &Question) -> Replies {
        let asked = regions.iter().map(|region| async move {
            if *region == self.backend.region().region {
                return self.ask_region(question).await;
            }
            let failed = |reason| Replies::from([(self.region_label(*region), Err(reason))]);
            match self.ask_abroad(*region, &Question::AskAll { question: encode(question).into() }).await {
                Ok(Reply::All(replies)) => replies.into_iter().map(|(node, reply)| (node, decoded(&reply))).collect(),
                Ok(_other) => failed("the node runs a different version".to_owned()),
                Err(reason) => failed(reason),
            }
        });
        // Nodes of different regions may have the same name, and a failure must not get lost.
        let mut replies = Vec::from_iter(join_all(asked).await.into_iter().zip(regions));
        replies.sort_by_key(|(_, region)| **region != self.backend.region().region);
        let mut all = Replies::new();
        for (node, reply, region) in
            replies.into_iter().flat_map(|(of, region)| of.into_iter().map(move |(node, reply)| (node, reply, region)))
        {
            let node = if all.contains_key(&node) { format!("{node} of {}", self.region_label(*region)) } else { node };
            all.insert(node, reply);
        }
        all
    }

    /// Asks all nodes of this region. Boxed, because this node answers by [`Self::reply`].
    fn ask_region<'a>(&'a self, question: &'a Question) -> BoxFuture<'a, Replies> {
        Box::pin(async move {
            let region = self.backend.region();
            let asked = region
                .members
                .values()
                .map(|member| async { (member.name.clone(), self.ask(member.id, question).await) });
            join_all(asked).await.into_iter().collect()
        })
    }

    pub(crate) fn region_label(&self, region: RegionId) -> String {
        format!("region {}", self.region_name(region))
    }

    pub(crate) fn region_name(&self, region: RegionId) -> String {
        let name = self.backend.world().and_then(|world| Some(world.regions.get(&region)?.name.clone()));
        name.unwrap_or_else(|| region.0.to_string())
    }
}
