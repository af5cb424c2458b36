//! What applications keep beside sessions: locks, indexes, counters, caches and balances. An [`Account`] judges each.

use super::account::Account;
use crate::availability::{
    Run,
    request::Operation::{Create, Logout, Write},
    scenario::REGIONS,
};
use futures::future::join_all;
use sojourn_core::{Slot, SlotTable, policy::Consistency};
use std::{sync::Arc, time::Duration};

/// Saves `KEYS[2]` if the lock `KEYS[1]` still has the caller's token. Commands are split at spaces, so it has tabs.
const SAVE: &str = "if(redis.call('get',KEYS[1])==ARGV[1])then\treturn(redis.call('setex',KEYS[2],3600,ARGV[1]))end";

const TRANSFER: &str = "redis.call('decr',KEYS[1])return(redis.call('incr',KEYS[2]))";

/// How a save checks that it still holds its lock.
#[derive(Clone, Copy, Debug)]
enum Guard {
    Script,
    Watch,
}

/// The commands that add a member `$` to a collection `@`, remove it and look for it, and the last one's reply without it.
/// Hashes are left out: see "Refilled hash" in `docs/reference/known-issues.md`.
const COLLECTIONS: [[&str; 4]; 2] =
    [["SADD @ $", "SREM @ $", "SISMEMBER @ $", "0"], ["ZADD @ 1 $", "ZREM @ $", "ZSCORE @ $", ""]];

/// Users who stay in their region: in the one with the fault, and in another.
pub async fn at_home(run: Arc<Run>) {
    let run = &run;
    let users = async |region| {
        let carts = [Guard::Script, Guard::Watch].map(|guard| [true, false].map(|tag| cart(run, region, guard, tag)));
        futures::join!(
            join_all(carts.into_iter().flatten()),
            cache(run, region),
            request_counter(run, region),
            transfers(run, region)
        );
    };
    futures::join!(users(run.scenario.victim.region), users(run.scenario.healthy_region()));
}

/// Takes a lock, reads the cart, saves it if the lock is still held, and releases that.
async fn cart(run: &Arc<Run>, region: usize, guard: Guard, shares_slot: bool) {
    let cart = format!("{{cart:{region}:{guard:?}:{shares_slot}}}");
    let lock = if shares_slot { format!("{cart}lock") } else { lock_in_another_slot(run, &cart) };
    let mut account = Account::at_home(run, region, format!("GET {cart}"), &[""]);
    account.write(Create, &format!("SET {cart} 0 EX 3600"), &["0"]).await;
    while run.pause(500..2_000).await {
        let token = run.now().as_millis().to_string();
        let Ok(locked) = account.send(Create, &format!("SET {lock} {token} NX EX 20")).await else { continue };
        if locked == ["OK"] && account.check().await {
            let save = match guard {
                Guard::Script => format!("EVAL {SAVE} 2 {lock} {cart} {token}"),
                Guard::Watch => format!("WATCH {lock};MULTI;SET {cart} {token} EX 3600;EXEC"),
            };
            account.write_unless(Write, &save, &[&token], |reply| *reply == [""]).await;
        }
        // Also a lock that an earlier error has left behind.
        drop(account.send(Logout, &format!("DEL {lock}")).await);
    }
    account.check().await;
}

/// Atomic commands need their keys in one shard.
fn lock_in_another_slot(run: &Run, cart: &str) -> String {
    let (table, slot) = (SlotTable::even(run.scenario.shards), Slot::of(cart.as_bytes()));
    let fits = |lock: &String| {
        let other = Slot::of(lock.as_bytes());
        other != slot && table.shard(other) == table.shard(slot)
    };
    // The scripts of one slot take turns, so each cart's lock gets a slot of its own.
    (u32::from(slot.number()) * 100..u32::MAX)
        .map(|number| format!("{{{number}}}{cart}lock"))
        .find(fits)
        .unwrap_or_default()
}

/// One connection invalidates an entry, and the other fills it again as soon as that has been acknowledged.
async fn cache(run: &Arc<Run>, region: usize) {
    let key = format!("cache:{region}");
    let mut account = Account::at_home(run, region, format!("GET {key}"), &[""]);
    while run.pause(200..1_000).await {
        let value = run.now().as_millis().to_string();
        if account.number(0).is_some() {
            account.write(Logout, &format!("DEL {key}"), &[""]).await;
        }
        account.refill(&format!("SET {key} {value} EX 300"), &[&value]).await;
        account.check().await;
    }
}

/// Counts requests, and starts again after three, as a login throttle does after a success.
async fn request_counter(run: &Arc<Run>, region: usize) {
    let key = format!("requests:{region}");
    let mut account = Account::at_home(run, region, format!("GET {key}"), &[""]);
    while run.pause(200..700).await {
        if account.number(0) >= Some(3) {
            account.write(Logout, &format!("DEL {key}"), &[""]).await;
        }
        let count = account.number(0).unwrap_or(0) + 1;
        account.write(Create, &format!("INCR {key}"), &[&count.to_string()]).await;
        account.check().await;
    }
}

/// Moves credit to a second key, with a transaction or a script. That key is deleted now and then, when it has been billed.
async fn transfers(run: &Arc<Run>, region: usize) {
    let [credit, spent] = ["credit", "spent"].map(|name| format!("{{balance:{region}}}{name}"));
    let mut account = Account::at_home(run, region, format!("MGET {credit} {spent}"), &["", ""]);
    while run.pause(200..700).await {
        if account.number(1) >= Some(2) {
            let left = account.number(0).map(|left| left.to_string()).unwrap_or_default();
            account.write(Logout, &format!("DEL {spent}"), &[&left, ""]).await;
        }
        let after = [(0, -1), (1, 1)].map(|(key, by)| (account.number(key).unwrap_or(0) + by).to_string());
        let transfer = match run.random(0..2) {
            0 => format!("MULTI;DECR {credit};INCR {spent};EXEC"),
            _ => format!("EVAL {TRANSFER} 2 {credit} {spent}"),
        };
        account.write(Create, &transfer, &[&after[0], &after[1]]).await;
        account.check().await;
    }
}

/// Each user has an index of their logins. One device logs in and out in the region with the fault, which empties the index each
/// time. A second one logs in elsewhere once the fault has begun, and stays.
pub async fn indexes(run: Arc<Run>) {
    // There, two regions can both create a key.
    if run.scenario.consistency != Consistency::Local {
        join_all((0..3 * COLLECTIONS.len()).map(|user| index(&run, user))).await;
    }
}

async fn index(run: &Arc<Run>, user: usize) {
    let [add, remove, read, absent] = COLLECTIONS[user % COLLECTIONS.len()];
    let command = |text: &str, region: usize| text.replace('@', &format!("index:{user}")).replace('$', REGIONS[region]);
    let device = |region| Account::at_home(run, region, command(read, region), &[absent]).in_shared_key();
    let (here, there) = (run.scenario.victim.region, run.scenario.healthy_region());
    let comes_and_goes = async {
        let mut account = device(here);
        while run.pause(0..500).await {
            account.write(Create, &command(add, here), &["1"]).await;
            account.check().await;
            run.pause(1_000..2_500).await;
            account.write(Logout, &command(remove, here), &[absent]).await;
            account.check().await;
        }
    };
    let stays = async {
        let mut account = device(there);
        run.until(run.scenario.fault_at + Duration::from_millis(run.random(0..4_000) as u64)).await;
        account.write(Create, &command(add, there), &["1"]).await;
        while run.pause(1_000..3_000).await {
            account.check().await;
        }
    };
    futures::join!(comes_and_goes, stays);
}
