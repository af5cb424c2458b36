//! The name server through which nodes find each other. It can be slow.

use super::{namespaces::HUB, router::address};
use crate::faults::{mounts, topology::Host};
use parking_lot::Mutex;
use std::{io::Write, sync::Arc, time::Duration};
use tokio::net::UdpSocket;

const HEADER_BYTES: usize = 12;

pub struct Dns {
    pub delay: Arc<Mutex<Duration>>,
}

impl Dns {
    /// Serves until the runtime ends, to the processes of the run only.
    pub async fn start(nodes: usize, private: mounts::Private) -> anyhow::Result<Self> {
        let socket = Arc::new(UdpSocket::bind((HUB, 53)).await?);
        // The machine's own resolver would not know these names.
        let files =
            [("/etc/resolv.conf", format!("nameserver {HUB}")), ("/etc/nsswitch.conf", "hosts: files dns".into())];
        for (target, line) in files {
            let mut file = tempfile::NamedTempFile::new()?;
            writeln!(file, "{line}")?;
            private.bind(file.path(), target)?;
        }
        let dns = Self { delay: Arc::default() };
        let delay = dns.delay.clone();
        tokio::spawn(async move {
            let mut query = [0; 512];
            while let Ok((bytes, client)) = socket.recv_from(&mut query).await {
                let Some(reply) = answer(&query[..bytes], nodes) else { continue };
                let (socket, delay) = (socket.clone(), *delay.lock());
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    socket.send_to(&reply, client).await
                });
            }
        });
        Ok(dns)
    }
}

/// An A record if the name's first label is a node, and otherwise no record.
fn answer(query: &[u8], nodes: usize) -> Option<Vec<u8>> {
    let question = query.get(HEADER_BYTES..)?;
    let question = question.get(..question.iter().position(|byte| *byte == 0)? + 5)?;
    let label = question.get(1..=usize::from(question[0]))?;
    let type_and_class = [0, 1, 0, 1];
    let host =
        Host::all(nodes).find(|host| host.to_string().as_bytes() == label && question.ends_with(&type_and_class));
    let mut reply = vec![query[0], query[1], 0x85, 0x80, 0, 1, 0, u8::from(host.is_some()), 0, 0, 0, 0];
    reply.extend_from_slice(question);
    if let Some(host) = host {
        // A record begins like its question. Then come its time to live and its length.
        reply.extend_from_slice(question);
        reply.extend([0, 0, 0, 30, 0, 4]);
        reply.extend(address(host).octets());
    }
    Some(reply)
}
