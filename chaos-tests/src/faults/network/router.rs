//! Reads packets from a TUN device and writes back those that their link delivers, when they are due.
//!
//! `tc netem` is missing from many kernels, and can neither forget connections nor drop by size.

use super::{
    firewall::{Disconnect, Firewall},
    link::{Link, Path},
};
use crate::faults::topology::Host;
use anyhow::Context;
use parking_lot::Mutex;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{Mode, OFlags},
    ioctl::{Opcode, Updater, ioctl, opcode},
};
use std::{
    collections::{BTreeMap, VecDeque},
    net::Ipv4Addr,
    os::fd::OwnedFd,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

pub const DEVICE: &str = "links";

/// Packets read in one go, so that a burst does not hold up those that are due.
const BATCH: usize = 64;

pub fn address(host: Host) -> Ipv4Addr {
    Ipv4Addr::new(10, 1, host.region as u8, host.node as u8 + 1)
}

fn host(address: &[u8]) -> Option<Host> {
    let &[10, 1, region, node] = address else { return None };
    Some(Host { region: region.into(), node: node.checked_sub(1)?.into() })
}

#[derive(Default)]
pub struct Router {
    pub links: BTreeMap<Path, Link>,
    /// By the lesser direction of their link.
    pub firewalls: BTreeMap<Path, Firewall>,
    queues: BTreeMap<Path, Queue>,
}

#[derive(Default)]
struct Queue {
    idle_at: Duration,
    packets: VecDeque<(Duration, Vec<u8>)>,
}

impl Router {
    /// Creates the device in this thread's network namespace, and forwards until the router is dropped.
    pub fn start() -> anyhow::Result<Arc<Mutex<Self>>> {
        let device = open_device().context("cannot create a device with /dev/net/tun")?;
        let router = Arc::<Mutex<Self>>::default();
        let weak = Arc::downgrade(&router);
        std::thread::Builder::new().name("router".into()).spawn(move || forward(&weak, &device))?;
        Ok(router)
    }

    pub fn disconnect(&mut self, path: Path, policy: Disconnect) {
        self.firewalls.insert(path.min(path.back()), Firewall::new(policy));
    }

    fn accept(&mut self, now: Duration, packet: &mut [u8]) {
        if packet.len() < 20 || packet[0] >> 4 != 4 {
            return;
        }
        let (Some(from), Some(to)) = (host(&packet[12..16]), host(&packet[16..20])) else { return };
        let paths = [Path::Nodes(from, to), Path::Regions(from.region, to.region)];
        for path in paths {
            if self.firewalls.get_mut(&path.min(path.back())).is_some_and(|firewall| !firewall.admit(packet)) {
                return;
            }
        }
        let configured = paths.into_iter().find_map(|path| Some((path, *self.links.get(&path)?)));
        let (path, link) = configured.unwrap_or((paths[0], Link::default()));
        let queue = self.queues.entry(path).or_default();
        let chance = if link.loss > 0.0 { rand::random() } else { 0.0 };
        if let Some(due) = link.send(&mut queue.idle_at, now, packet.len(), chance) {
            queue.packets.push_back((due, packet.to_vec()));
        }
    }

    /// Returns when the next packet is due.
    fn deliver(&mut self, now: Duration, device: &OwnedFd) -> Option<Duration> {
        for queue in self.queues.values_mut() {
            while let Some((_, packet)) = queue.packets.pop_front_if(|(due, _)| *due <= now) {
                // TCP resends what the kernel does not take.
                let _dropped = rustix::io::write(device, &packet);
            }
        }
        self.queues.values().filter_map(|queue| Some(queue.packets.front()?.0)).min()
    }
}

fn forward(router: &Weak<Mutex<Router>>, device: &OwnedFd) {
    // A network does not slow down when its hosts are busy.
    let _unprivileged = rustix::process::nice(-10);
    let (origin, mut buffer) = (Instant::now(), [0_u8; 2048]);
    while let Some(router) = router.upgrade() {
        let mut locked = router.lock();
        let now = origin.elapsed();
        for _ in 0..BATCH {
            let Ok(bytes) = rustix::io::read(device, &mut buffer[..]) else { break };
            locked.accept(now, &mut buffer[..bytes]);
        }
        let due = locked.deliver(now, device).unwrap_or(Duration::MAX);
        drop(locked);
        let wait = due.saturating_sub(origin.elapsed()).clamp(Duration::from_millis(1), Duration::from_millis(100));
        let timeout = Timespec { tv_sec: 0, tv_nsec: wait.subsec_nanos().into() };
        let _interrupted = poll(&mut [PollFd::new(device, PollFlags::IN)], Some(&timeout));
    }
}

fn open_device() -> rustix::io::Result<OwnedFd> {
    const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
    const IFF_TUN: u16 = 0x0001;
    const IFF_NO_PI: u16 = 0x1000;
    let device = rustix::fs::open("/dev/net/tun", OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
    let mut request = [0_u8; 40];
    request[..DEVICE.len()].copy_from_slice(DEVICE.as_bytes());
    request[16..18].copy_from_slice(&(IFF_TUN | IFF_NO_PI).to_ne_bytes());
    // SAFETY: TUNSETIFF copies a `struct ifreq`, which has at most 40 bytes: a name of 16, then the flags.
    #[allow(unsafe_code)]
    unsafe { ioctl(&device, Updater::<TUNSETIFF, _>::new(&mut request)) }?;
    Ok(device)
}
