//! Gives request ids to writes that came without one, so that a retry after a change of leader is applied once.

use crate::{
    backend::{Few, striped::Striped},
    rpc::messages::requests::OpenRequests,
};
use parking_lot::Mutex;
use sojourn_core::{Command, Op, Request, ShardId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How many open requests of an origin are listed. All later ones count as open.
const LISTED_MAX: usize = 1_024;

/// A shard, and whether the requests may span keys. Those are numbered apart: they may stay open while their keys move, and would
/// keep later requests from being settled, and so other keys from moving.
type Sequence = (ShardId, bool);

/// The request ids that this node has in use.
pub struct RequestIds {
    origin: u64,
    /// The origins of this node's earlier processes.
    former: Mutex<Vec<u64>>,
    shards: Striped<Mutex<BTreeMap<Sequence, UnderWay>>>,
}

#[derive(Default)]
struct UnderWay {
    last: u64,
    open: BTreeSet<u64>,
}

impl RequestIds {
    /// A node draws `origin` at random when it starts. No origin that follows from it is 0, which stands for no request id.
    pub fn new(origin: u64) -> Self {
        Self { origin: origin.clamp(1, u64::MAX - (1 << 33)), former: Mutex::default(), shards: Striped::default() }
    }

    /// Takes the origins of earlier processes, whose requests nobody repeats. Returns that of this process.
    pub fn succeed(&self, mut former: Vec<u64>) -> u64 {
        former.retain(|origin| *origin != self.origin);
        *self.former.lock() = former;
        self.origin
    }

    /// Gives request ids to those of `commands` that have none. The ids stay open, and so the shards remember the
    /// answers, until the ticket is dropped.
    pub fn name<'c>(self: &Arc<Self>, shard: ShardId, commands: impl IntoIterator<Item = &'c mut Command>) -> Ticket {
        self.name_by(commands, |_| shard)
    }

    /// The same for commands of several shards.
    pub fn name_by<'c>(
        self: &Arc<Self>,
        commands: impl IntoIterator<Item = &'c mut Command>,
        shard_of: impl Fn(&Command) -> ShardId,
    ) -> Ticket {
        let mut sequences = Few::new();
        for command in commands.into_iter().filter(|command| command.request.origin == 0 && is_remembered(&command.op))
        {
            let (shard, spans_keys) = (shard_of(command), command.op.may_span_keys());
            let mut shards = self.shards.of_shard(shard).lock();
            let (origin, under_way) =
                (self.origin_of((shard, spans_keys)), shards.entry((shard, spans_keys)).or_default());
            under_way.last += 1;
            let sequence = under_way.last;
            under_way.open.insert(sequence);
            let settled = under_way.open.first().copied().unwrap_or(sequence);
            command.request = Request { origin, sequence, settled };
            sequences.push(((shard, spans_keys), sequence));
        }
        Ticket { requests: self.clone(), sequences }
    }

    /// Closes one id before its ticket is dropped.
    pub fn close(&self, request: Request) {
        if let Some(of) = sequence_of(request.origin, self.origin) {
            self.close_in(of, request.sequence);
        }
    }

    fn close_in(&self, of @ (shard, _): Sequence, sequence: u64) {
        if let Some(under_way) = self.shards.of_shard(shard).lock().get_mut(&of) {
            under_way.open.remove(&sequence);
        }
    }

    /// Those of `origins` that are this node's, each with the sequence number below which this node repeats no
    /// request.
    pub fn settled(&self, origins: &[u64]) -> Vec<(u64, u64)> {
        self.open(origins).iter().map(OpenRequests::settled).collect()
    }

    /// The open requests of those `origins` that are this node's.
    pub fn open(&self, origins: &[u64]) -> Vec<OpenRequests> {
        let current = |origin: u64| {
            let of = sequence_of(origin, self.origin)?;
            let shards = self.shards.of_shard(of.0).lock();
            let UnderWay { last, open } = shards.get(&of)?;
            Some(OpenRequests { origin, open: open.iter().copied().chain([last + 1]).take(LISTED_MAX).collect() })
        };
        let former = |origin: u64| {
            let is_former = self.former.lock().iter().any(|base| sequence_of(origin, *base).is_some());
            is_former.then(|| OpenRequests::from_settled((origin, u64::MAX)))
        };
        origins.iter().filter_map(|origin| current(*origin).or_else(|| former(*origin))).collect()
    }

    /// Each shard has an origin of its own. Sequence numbers are counted per shard here, but another region may hold
    /// all of these sessions in one shard.
    fn origin_of(&self, (shard, spans_keys): Sequence) -> u64 {
        self.origin.wrapping_add(u64::from(shard.0) | u64::from(spans_keys) << 32)
    }
}

/// The inverse of [`RequestIds::origin_of`], for the process that has drawn `base`.
fn sequence_of(origin: u64, base: u64) -> Option<Sequence> {
    let offset = origin.wrapping_sub(base);
    // There are no more shards than slots.
    let shard = u16::try_from(offset & !(1 << 32)).ok()?;
    Some((ShardId(shard.into()), offset >> 32 == 1))
}

/// Whether a shard has to remember its answer to an operation. It need not for a release: a retry finds the session
/// where it went, and a remembered answer would keep the next session of the slot from leaving.
fn is_remembered(op: &Op) -> bool {
    op.destination().is_none() && *op != Op::LogoutVersion
}

/// Request ids that may still be sent again.
pub struct Ticket {
    requests: Arc<RequestIds>,
    sequences: Few<(Sequence, u64)>,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.sequences.iter().for_each(|(of, sequence)| self.requests.close_in(*of, *sequence));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{Key, NamespaceId, RegionId};

    fn command(op: Op) -> Command {
        Command::internal(Key::new(NamespaceId(0), b"s").expect("a key"), op)
    }

    #[test]
    fn what_is_open_is_not_settled_and_what_is_not_remembered_has_no_name() {
        let requests = Arc::new(RequestIds::new(7));
        let shard = ShardId(2);
        let mut first = [command(Op::Touch)];
        let open = requests.name(shard, &mut first);
        let mut second = [command(Op::Touch), command(Op::Release { to: RegionId(1), leaves_area: false })];
        drop(requests.name(shard, &mut second));
        assert_eq!((second[0].request.sequence, second[1].request), (2, Request::default()));
        assert_eq!(requests.settled(&[9, 12]), [(9, 1)]);
        assert_eq!(requests.open(&[9]), [OpenRequests { origin: 9, open: vec![1, 3] }]);
        drop(open);
        assert_eq!(requests.settled(&[9]), [(9, 3)]);
        assert_eq!(requests.settled(&[8]), [], "of no shard that it has written to");
    }

    #[test]
    fn a_write_is_named_while_another_shard_holds_its_lock() {
        let requests = Arc::new(RequestIds::new(7));
        std::thread::scope(|scope| {
            let (_held, (sender, named)) = (requests.shards.of_shard(ShardId(0)).lock(), std::sync::mpsc::channel());
            let requests = &requests;
            scope.spawn(move || sender.send(requests.name(ShardId(1), &mut [command(Op::Touch)]).sequences.len()));
            assert_eq!(named.recv_timeout(std::time::Duration::from_secs(20)), Ok(1));
        });
    }

    #[test]
    fn a_command_that_waits_for_its_keys_to_move_lets_other_writes_settle() {
        let requests = Arc::new(RequestIds::new(7));
        let mut transaction = [command(Op::Exec { watched: Vec::new(), steps: Vec::new() })];
        let _open = requests.name(ShardId(0), &mut transaction);
        let mut write = [command(Op::Touch)];
        drop(requests.name(ShardId(0), &mut write));
        let Request { origin, sequence, .. } = write[0].request;
        assert_eq!(requests.settled(&[origin]), [(origin, sequence + 1)]);
    }
}
