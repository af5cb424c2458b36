//! Resolves the host names of peers. Every connection asks DNS, but goes on with the last answer if the new one is slow.

use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, ToSocketAddrs},
    time::{Duration, Instant},
};
use tokio::{sync::watch, time::timeout};

/// How long a connection waits for DNS if it has an earlier answer.
const FRESH_WITHIN: Duration = Duration::from_millis(50);

/// A lookup that takes longer is reported.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// For how long after a lookup its problem is reported.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// By `host:port`. The system's resolver belongs to the process, and so does this.
static NAMES: Mutex<BTreeMap<String, watch::Sender<Name>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Name {
    addresses: Vec<SocketAddr>,
    pending_since: Option<Instant>,
    problem: Option<(Instant, String)>,
}

/// The names whose last lookup failed or was slow, each with the reason.
pub fn dns_problems() -> Vec<(String, String)> {
    let problem = |name: &Name| match &name.problem {
        Some((at, reason)) if at.elapsed() < REPORTED_FOR => Some(reason.clone()),
        _ => name.pending_since.and_then(slowness),
    };
    NAMES.lock().iter().filter_map(|(address, name)| Some((address.clone(), problem(&name.borrow())?))).collect()
}

fn slowness(began: Instant) -> Option<String> {
    (began.elapsed() > SLOW_AFTER).then(|| "the lookup takes more than a second".to_owned())
}

pub(super) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    match address.parse() {
        Ok(literal) => Ok(vec![literal]),
        Err(_) => resolve_with(address, |address| address.to_socket_addrs().map(Vec::from_iter)).await,
    }
}

async fn resolve_with(
    address: &str,
    look_up: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
) -> io::Result<Vec<SocketAddr>> {
    let (name, began) = (NAMES.lock().entry(address.to_owned()).or_default().clone(), Instant::now());
    let mut changes = name.subscribe();
    if name.send_if_modified(|name| name.pending_since.is_none() && name.pending_since.replace(began).is_none()) {
        // It outlives a caller that times out, so the next attempt has its answer. A task would delay the shutdown.
        let (shared, address) = (name.clone(), address.to_owned());
        let spawned = std::thread::Builder::new().name("dns".to_owned()).spawn(move || {
            let found = look_up(&address);
            shared.send_modify(|name| name.finish(found, began));
        });
        spawned.inspect_err(|_| name.send_modify(|name| name.pending_since = None))?;
    }
    let limit = if name.borrow().addresses.is_empty() { Duration::MAX } else { FRESH_WITHIN };
    drop(timeout(limit, changes.wait_for(|name| name.pending_since.is_none_or(|since| since > began))).await);
    match &*name.borrow() {
        Name { addresses, problem: Some((_, reason)), .. } if addresses.is_empty() => {
            Err(io::Error::other(reason.clone()))
        }
        Name { addresses, .. } => Ok(addresses.clone()),
    }
}

impl Name {
    fn finish(&mut self, found: io::Result<Vec<SocketAddr>>, began: Instant) {
        let reason = found.as_ref().map_or_else(|error| Some(error.to_string()), |_| slowness(began));
        // `EAI_AGAIN` in glibc and musl. The address of a name that no longer exists may be another node's by now.
        let is_outage = reason.as_ref().is_some_and(|it| it.contains("Temporary failure") || it.contains("Try again"));
        if !is_outage {
            self.addresses = found.unwrap_or_default();
        }
        (self.pending_since, self.problem) = (None, reason.map(|reason| (Instant::now(), reason)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_answer_serves_while_dns_hangs_or_is_down_but_not_once_the_name_is_gone() {
        const NAME: &str = "peer.test:1";
        let known = || vec![SocketAddr::from(([127, 0, 0, 1], 1))];
        assert_eq!(resolve_with(NAME, move |_| Ok(known())).await.unwrap(), known());
        let mut changes = NAMES.lock()[NAME].subscribe();
        for error in ["Temporary failure in name resolution", "Name or service not known"] {
            let (fail, failure) = std::sync::mpsc::channel();
            assert_eq!(resolve_with(NAME, move |_| Err(failure.recv().unwrap())).await.unwrap(), known());
            fail.send(io::Error::other(error)).unwrap();
            drop(changes.wait_for(|name| name.pending_since.is_none()).await);
            assert!(dns_problems().contains(&(NAME.to_owned(), error.to_owned())));
        }
        assert!(resolve_with(NAME, |_| Err(io::Error::other("Try again"))).await.is_err());
    }
}
