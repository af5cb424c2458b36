//! What the comparison is for: Sojourn beside each peer.

use super::{Report, rates::Rate};
use crate::peers::Store;
use std::collections::BTreeMap;

/// Ratios by name. Those of rates are better when higher, those of times and memory when lower.
pub type Ratios = BTreeMap<String, f64>;

pub(super) fn of(report: &Report) -> Ratios {
    let mut ratios = Ratios::new();
    let mut add = |name: &str, ratio: Option<f64>| ratios.extend(ratio.map(|ratio| (name.to_owned(), ratio)));
    let of_rates = |is_wanted: fn(&Rate) -> bool, operation: &str, peer: Store, figure: fn(&Rate) -> f64| {
        let rates = report.rates.iter().filter(|rate| is_wanted(rate) && rate.operation == operation);
        beside(peer, rates.map(|rate| (rate.store, figure(rate))))
    };
    let rate = |operation, peer, figure| of_rates(|rate| rate.headline, operation, peer, figure);
    for peer in Store::ALL.into_iter().filter(|store| *store != Store::Sojourn) {
        let name = peer.name();
        add(&format!("write_vs_{name}"), rate("update", peer, |rate| rate.operations_per_s));
        add(&format!("write_p99_vs_{name}"), rate("update", peer, |rate| rate.p99_ms));
        add(&format!("view_vs_{name}"), of_rates(|_| true, "view", peer, |rate| rate.operations_per_s));
        add(&format!("create_vs_{name}"), rate("create", peer, |rate| rate.operations_per_s));
        for (kind, operation) in [("write", "update"), ("read", "get")] {
            let ratio = of_rates(|rate| rate.pipeline > 1, operation, peer, |rate| rate.operations_per_s);
            add(&format!("pipelined_{kind}_vs_{name}"), ratio);
        }
    }
    for (name, peer) in [("etcd", Store::Etcd), ("redis", Store::RedisAlone)] {
        add(&format!("read_vs_{name}"), rate("get", peer, |rate| rate.operations_per_s));
        add(&format!("read_p99_vs_{name}"), rate("get", peer, |rate| rate.p99_ms));
    }
    add("failover_vs_etcd", beside(Store::Etcd, report.failover.iter().map(|one| (one.store, one.median_s))));
    let memory = report.memory.iter().map(|one| (one.store, one.bytes_per_session));
    add("memory_vs_redis", beside(Store::RedisAlone, memory));
    add("restart_s", report.restart.as_ref().map(|restart| restart.seconds));
    if let [own, redis, own_looks, redis_looks] = &report.web[..] {
        add("web_requests_vs_redis", Some(own.requests_per_s / redis.requests_per_s));
        add("web_p50_vs_redis", Some(own.p50_ms / redis.p50_ms));
        add("web_looks_vs_redis", Some(own_looks.requests_per_s / redis_looks.requests_per_s));
        add("web_looks_p50_vs_redis", Some(own_looks.p50_ms / redis_looks.p50_ms));
    }
    add("read_with_tls_and_user_vs_without", report.secured.map(|reads| reads.secured_per_s / reads.plain_per_s));
    add("write_p50_while_joining", report.join.as_ref().map(|join| join.joining.p50_ms / join.before.p50_ms));
    add("write_p99_while_joining", report.join.as_ref().map(|join| join.joining.p99_ms / join.before.p99_ms));
    ratios
}

/// Sojourn's figure divided by a peer's, of figures by the names of stores.
fn beside(peer: Store, figures: impl Iterator<Item = (&'static str, f64)> + Clone) -> Option<f64> {
    let of = |store: Store| figures.clone().find(|(name, _)| *name == store.name()).map(|(_, figure)| figure);
    Some(of(Store::Sojourn)? / of(peer)?)
}
