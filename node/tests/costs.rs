//! Counts what requests cost the leader of their shard, on real nodes. This is a program of its own, because it replaces the allocator.

use sojourn_cluster::backend::Backend;
use sojourn_core::{
    Command, Condition, Expiry, Key, NamespaceId, Op, Outcome, Owner, RegionId, Rules, State, command::ExpireCondition,
    logins::LoginRules, policy::Policy,
};
use sojourn_test_kit::cluster::in_process::{NODES, Region};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};

/// As many as the benchmarks use.
const CONNECTIONS: usize = 50;

/// Timers, heartbeats and the slow log allocate too, so the cheapest of so many rounds counts.
const ROUNDS: usize = 100;

/// Each decoding of a command makes a key, and no other allocation has the size of one with so long an id.
const LONG_ID_BYTES: usize = 476;
const LONG_KEY_BYTES: usize = 2 * size_of::<usize>() + size_of::<NamespaceId>() + LONG_ID_BYTES;

thread_local! {
    /// This thread's allocations: all, and those of long keys.
    static COUNTS: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Counting;

// SAFETY: it passes each call on unchanged.
#[expect(unsafe_code, reason = "an allocator cannot be written without")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (all, keys) = COUNTS.get();
        let is_key = (layout.size(), layout.align()) == (LONG_KEY_BYTES, align_of::<usize>());
        COUNTS.set((all + 1, keys + usize::from(is_key)));
        // SAFETY: the caller's guarantees are the ones that this needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: likewise.
        unsafe { System.dealloc(pointer, layout) }
    }
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn connect(region: &Region, at: usize) -> Self {
        Self(BufReader::new(TcpStream::connect(region.resp(at)).expect("connected")))
    }

    fn send(&mut self, command: &str) {
        let words = Vec::from_iter(command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())));
        self.0.get_mut().write_all(format!("*{}\r\n{}", words.len(), words.concat()).as_bytes()).expect("sent");
    }

    fn reply(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("a reply");
        if line.starts_with('$') && !line.starts_with("$-1") { self.reply() } else { line.trim_end().to_owned() }
    }
}

/// The node that leads the shard of the keys with the tag `{a}`.
fn leader(region: &Region) -> usize {
    let slot = Key::new(NamespaceId(0), b"{a}").expect("a key").slot();
    region.leader(region.node(0).store.region().slots.shard(slot).0)
}

/// The allocations for each of the `GET`s that reach the leader in one turn.
async fn allocations_per_get(region: &Region) -> f64 {
    let (at, value) = (leader(region), "v".repeat(150));
    let mut clients = Vec::from_iter((0..CONNECTIONS).map(|_| Client::connect(region, at)));
    for (number, client) in clients.iter_mut().enumerate() {
        client.send(&format!("SET {{a}}{number} {value} EX 3600"));
    }
    clients.iter_mut().for_each(|client| assert_eq!(client.reply(), "+OK"));
    let mut least = usize::MAX;
    for _round in 0..ROUNDS {
        let before;
        let send_all = move || {
            clients.iter_mut().enumerate().for_each(|(number, client)| client.send(&format!("GET {{a}}{number}")));
            (clients, COUNTS.get().0)
        };
        (clients, before) = region.process(at).on_worker(send_all).await;
        clients.iter_mut().for_each(|client| assert_eq!(client.reply(), value));
        least = least.min(region.process(at).on_worker(|| COUNTS.get().0).await - before);
    }
    least as f64 / CONNECTIONS as f64
}

/// How often the leader decodes a `SET` that a client has sent to each node.
async fn decodings_per_set(region: &Region) -> Vec<usize> {
    let (leader, mut decodings) = (leader(region), Vec::new());
    let keys_made = async || region.process(leader).on_worker(|| COUNTS.get().1).await;
    for at in 0..NODES {
        let (mut client, mut least) = (Client::connect(region, at), usize::MAX);
        for _round in 0..ROUNDS {
            let before = keys_made().await;
            client.send(&format!("SET {{a}}{} value EX 3600", "k".repeat(LONG_ID_BYTES - 3)));
            assert_eq!(client.reply(), "+OK");
            // The node that parses the request makes a key too.
            least = least.min(keys_made().await - before - usize::from(at == leader));
        }
        decodings.push(least);
    }
    decodings
}

async fn check(region: &Region) {
    let (allocations, decodings) = (allocations_per_get(region).await, decodings_per_set(region).await);
    assert!(allocations <= 5.0, "{allocations} allocations per GET");
    assert_eq!(decodings, [1; NODES]);
}

#[tokio::test]
async fn a_get_allocates_five_times_at_most_and_a_set_is_decoded_once() {
    check(&Region::start().await).await;
}

#[tokio::test]
async fn the_same_holds_with_three_regions() {
    check(&Region::start_world([("na", 1), ("eu", 1), ("apac", 1)]).await[0]).await;
}

#[test]
fn a_replica_allocates_nothing_for_an_extension_but_a_block_for_the_change_feed() {
    const EXTENSIONS: u64 = 1_000;
    let keys = [b"a", b"b"].map(|id| Key::new(NamespaceId(0), id).expect("a key"));
    let expiry = Expiry::After { ms: 3_600_000 };
    let logins = LoginRules { lifetime_ms: 86_400_000, records_logins: true, ..LoginRules::default() };
    let rules = Rules { logins, ..Policy::default().rules(false) };
    for is_alone in [true, false] {
        let (mut state, mut effects) = (State::new(RegionId(0), 1), Vec::with_capacity(2 * EXTENSIONS as usize));
        let mut apply = |ms: u64, op| {
            let command = Command::new(keys[ms as usize % 2].clone(), rules, op);
            state.apply(1_800_000_000_000 + ms, command, &mut effects)
        };
        if !is_alone {
            apply(0, Op::Assume { home: RegionId(1), epoch: 2 });
        }
        for (ms, user) in [(0, None), (1, Some(Box::new(Owner { user: b"ann"[..].into(), ..Owner::default() })))] {
            let value = [b'v'; 150].into();
            apply(ms, Op::Set { value, expiry, condition: Condition::Always, get: false, owner: user });
        }
        let before = COUNTS.get().0;
        for ms in 2..2 + EXTENSIONS {
            assert_eq!(apply(ms, Op::SetExpiry { expiry, condition: ExpireCondition::Always }), Outcome::Count(1));
        }
        // A block holds over 100 copies. A record moves when its age or its version needs another byte.
        let allocations = COUNTS.get().0 - before;
        assert!(allocations <= 30, "{allocations} allocations for {EXTENSIONS} extensions");
    }
}
