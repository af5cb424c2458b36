//! What the movers of a region's nodes ask each other.

use crate::{mover::SessionMover, survey::Survey};
use sojourn_cluster::region::backend::{Backend, Unavailable};
use sojourn_core::{Key, NamespaceId, NodeId};
use sojourn_proto::{
    wire::{decode_all, encode},
    wire_enum, wire_struct,
};
use std::{collections::BTreeMap, time::Duration};

/// How long a node may take for a page of sessions.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long it may take to say something about itself.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// A question.
#[derive(Clone, Debug, PartialEq)]
pub enum Question {
    /// Compare sessions of one namespace, whose shards the node leads, and bring them in line if `write`.
    Reconcile { keys: Vec<Key>, write: bool },
    /// How the node sees a namespace's migration.
    Report { namespace: NamespaceId },
    /// Let nobody write, and follow up all notes, until the node knows a later change of the namespace's migration than `epoch`.
    Hold { namespace: NamespaceId, epoch: u64 },
    /// Whether the node reaches a store with these settings.
    Check { store: BTreeMap<String, String> },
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
    /// Nobody writes now.
    Held,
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

wire_enum!(Question { 0 => Reconcile { keys, write }, 1 => Report { namespace }, 2 => Check { store }, 3 => Hold { namespace, epoch } });
wire_enum!(Reply { 0 => Failed[reason], 1 => Tally[tally], 2 => Report[report], 3 => Checked[checked], 4 => Held });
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

impl SessionMover {
    pub(crate) async fn reply(&self, question: Question) -> Reply {
        let failed = |error: Unavailable| Reply::Failed(error.to_string());
        match question {
            Question::Reconcile { keys, write } => {
                if let Some(led_elsewhere) = keys.iter().find(|key| !self.node.leads(key)) {
                    return Reply::Failed(format!("slot {} is led by another node", led_elsewhere.slot().number()));
                }
                self.reconcile(&keys, write).await.map_or_else(failed, Reply::Tally)
            }
            Question::Report { namespace } => {
                let region = self.node.region();
                let epoch = region.namespaces.get(&namespace).map_or(0, |namespace| namespace.policy.moving.epoch);
                let trouble = match self.served(namespace).ok().flatten() {
                    Some(served) => served.store.trouble().await,
                    None => None,
                };
                Reply::Report(Report { epoch, trouble })
            }
            Question::Hold { namespace, epoch } => {
                self.hold(namespace, epoch).await.map_or_else(failed, |()| Reply::Held)
            }
            Question::Check { store } => {
                let survey = Survey::of(&store, Duration::ZERO).await;
                survey.map_or_else(|error| Reply::Failed(error.to_string()), |survey| Reply::Checked(survey.checked()))
            }
        }
    }

    /// Asks the mover of a node.
    ///
    /// # Errors
    /// It does not answer, or says why it cannot.
    pub(crate) async fn ask(&self, node: NodeId, question: &Question) -> Result<Reply, String> {
        let patience = if matches!(question, Question::Reconcile { .. }) { PAGE_TIMEOUT } else { REPORT_TIMEOUT };
        let answer = self.node.ask_mover(node, &encode(question), patience).await;
        match answer.map(|bytes| decode_all::<Reply>(&bytes)) {
            Some(Ok(Reply::Failed(reason))) => Err(reason),
            Some(Ok(reply)) => Ok(reply),
            Some(Err(error)) => Err(format!("the node runs a different version: {error}")),
            None => Err("the node is not responding".to_owned()),
        }
    }
}
