//! Ports for the servers of tests, which run side by side.

use parking_lot::Mutex;
use std::{
    net::{SocketAddr, TcpListener, TcpStream},
    ops::Range,
    sync::LazyLock,
    time::Duration,
};

/// Above those of the released worlds (`node/tests/it/released.rs`). The kernel gives none of them to connections: a server that was
/// ended finds its ports free again, and nobody is taken for it.
const PORTS: Range<u16> = 14_000..32_000;

/// How long a program may take to begin on a busy machine.
const CLOSED_MAX: Duration = Duration::from_secs(20);

/// Where to look next: whoever was given ports may not listen there yet, or not at present. Another process begins elsewhere.
static NEXT: LazyLock<Mutex<u16>> = LazyLock::new(|| Mutex::new(rand::random_range(PORTS)));

/// The first of `count` ports in a row on which nobody listens, and that this process has not given to others lately.
///
/// # Panics
/// There are none.
pub fn free_ports(count: u16) -> u16 {
    let mut next = NEXT.lock();
    for _try in PORTS {
        let first = if *next + count <= PORTS.end { *next } else { PORTS.start };
        let taken = (first..first + count).find(|port| TcpListener::bind(("127.0.0.1", *port)).is_err());
        *next = taken.map_or(first + count, |port| port + 1);
        if taken.is_none() && (first..first + count).all(is_closed_soon) {
            return first;
        }
    }
    panic!("no {count} ports in a row are free among {PORTS:?}: what else listens here?")
}

/// The same as addresses on the loopback.
///
/// # Errors
/// No machine has so many.
pub fn free_addresses(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    let first = free_ports(count.try_into()?);
    Ok((first..).take(count).map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect())
}

/// Waits until nobody holds the socket that has looked whether a port is free. A process that another thread starts at that moment has
/// it, too, until its program begins. Whoever has it for longer listens there.
fn is_closed_soon(port: u16) -> bool {
    crate::wait_until("the port to close", CLOSED_MAX, || TcpStream::connect(("127.0.0.1", port)).is_err()).is_ok()
}
