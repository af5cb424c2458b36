//! How a connection between two nodes begins.
//!
//! The caller sends a greeting: who it is, its world, the id of its disk, and what the connection is for. The called
//! node accepts or says why not. A node that does not know the region yet uses the same exchange to ask a single
//! question.

use super::{
    Lane,
    remote_roster::RemoteIdentity,
    tls::{ConnectOptions, Connection, explained},
};
use bytes::Buf;
use serde::{Deserialize, Serialize};
use sojourn_core::NodeId;
use sojourn_proto::wire::{FORMAT_VERSION, FORMAT_VERSION_MIN, WrittenFormat};
use std::{io, ops::RangeInclusive, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};

/// The number by which nodes say which version of formats they speak. The first release called its own 5.
pub fn frame_format(version: u8) -> u32 {
    u32::from(version) + 2
}

/// The formats that this node may speak: those of its build, but none that is earlier than what its region writes.
fn spoken(written: &WrittenFormat) -> RangeInclusive<u32> {
    frame_format(written.known().unwrap_or(FORMAT_VERSION_MIN))..=frame_format(FORMAT_VERSION)
}

/// Why a node that greets in `format` is refused, if it is. A node of a region has to speak what the region writes, or more:
/// then it has learned earlier that the region writes that.
pub(super) fn refusal(written: &WrittenFormat, format: u32) -> Option<String> {
    let spoken = spoken(written);
    let ours = if format < *spoken.start() { spoken.start() } else { spoken.end() };
    let is_spoken = spoken.contains(&format);
    // Callers look for the second number, also those of earlier builds' operators.
    (!is_spoken).then(|| format!("{CALLER_SPEAKS}{format}{THIS_NODE}{ours}: upgrade the older of the two"))
}

const CALLER_SPEAKS: &str = "the caller speaks frame format ";
const THIS_NODE: &str = ", this node ";

/// The format in which a node that has refused a greeting wants to be greeted, if this node may speak that.
fn wanted(written: &WrittenFormat, refusal: &str) -> Option<u32> {
    let (_, theirs) = refusal.strip_prefix(CALLER_SPEAKS)?.split_once(THIS_NODE)?;
    let theirs = theirs.split(':').next()?.parse().ok()?;
    spoken(written).contains(&theirs).then_some(theirs)
}

/// The most bytes of a greeting, an answer to it, or a question.
const GREETING_BYTES_MAX: usize = 64 << 10;

const KEEPALIVE_EVERY: Duration = Duration::from_secs(1);
/// Between regions, packets cost money, and the link layer notices a dead connection.
const REMOTE_KEEPALIVE_AFTER: Duration = Duration::from_secs(20);
/// How long sent data may stay unacknowledged before the system considers the connection broken. TCP doubles its pause with each
/// retransmission, so after a longer outage a new connection is seconds quicker than the old one.
const UNHEARD_MS_MAX: u32 = 3_000;

/// Who a node is; sent and checked on every connection within a region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The region's name; nodes of other regions are refused.
    pub region: String,
    /// The node's number.
    pub node: NodeId,
    /// The id of its disk: a node that connects with a different one than before is refused.
    pub disk: u128,
}

/// The first message on a connection.
#[derive(Serialize, Deserialize)]
pub struct Greeting {
    /// The number of the format that the caller speaks: see [`frame_format`].
    pub format: u32,
    /// What the connection is for.
    pub purpose: Purpose,
}

/// What a caller connects for.
#[derive(Clone, Serialize, Deserialize)]
pub enum Purpose {
    /// Frames from a node of this region.
    Frames {
        /// The stream that they belong to.
        lane: Lane,
        /// The caller's world.
        world: u128,
        /// Its region.
        region: String,
        /// Its number.
        node: u64,
        /// The id of its disk.
        disk: u128,
    },
    /// A single question.
    Question(Vec<u8>),
    /// Frames from a node of another region.
    Abroad {
        /// The stream that they belong to.
        lane: Lane,
        /// Who calls.
        identity: RemoteIdentity,
    },
}

/// The answer to a [`Greeting`].
#[derive(Serialize, Deserialize)]
pub(super) enum Welcome {
    Frames,
    Answer(Vec<u8>),
    Refused(String),
}

/// Connects, sends the greeting and waits for the answer. If the other node speaks another format that this one speaks, too,
/// greets it again in that.
pub(super) async fn greet(
    called: (&ConnectOptions, &str),
    purpose: Purpose,
    timeout: Duration,
) -> io::Result<(Connection, Welcome)> {
    let written = &called.0.written;
    let (connection, welcome) = greet_in(frame_format(written.now()), called, purpose.clone(), timeout).await?;
    let format = match &welcome {
        Welcome::Refused(reason) => wanted(written, reason),
        Welcome::Frames | Welcome::Answer(_) => None,
    };
    match format {
        Some(format) => greet_in(format, called, purpose, timeout).await,
        None => Ok((connection, welcome)),
    }
}

/// Connects and sends the greeting, but leaves the answer to the caller, whose frames can follow a round trip earlier.
pub(super) async fn greet_eagerly(
    (calling, address): (&ConnectOptions, &str),
    purpose: Purpose,
    timeout: Duration,
) -> io::Result<Connection> {
    let mut stream = tokio::time::timeout(timeout, calling.connect(address, tune)).await??;
    write_message(&mut stream, &Greeting { format: frame_format(calling.written.now()), purpose }).await?;
    Ok(stream)
}

async fn greet_in(
    format: u32,
    (calling, address): (&ConnectOptions, &str),
    purpose: Purpose,
    timeout: Duration,
) -> io::Result<(Connection, Welcome)> {
    let greeting = async {
        let mut stream = calling.connect(address, tune).await?;
        write_message(&mut stream, &Greeting { format, purpose }).await?;
        // Only this read shows whether the other side accepts this node's certificate.
        let welcome = read_message(&mut stream).await.map_err(explained)?;
        Ok((stream, welcome))
    };
    tokio::time::timeout(timeout, greeting).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Sets socket options so that a vanished peer is detected within seconds, whether or not data is being sent to it.
pub(super) fn tune(stream: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;
    stream.set_nodelay(true)?;
    sockopt::set_tcp_user_timeout(stream, UNHEARD_MS_MAX)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_EVERY)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_EVERY)?;
    sockopt::set_tcp_keepcnt(stream, 2)?;
    Ok(())
}

/// Adapts a tuned socket to a link between regions.
pub(super) fn tune_remote(stream: &TcpStream, lane: Lane) {
    use rustix::net::sockopt;
    let _is_broken = sockopt::set_tcp_keepidle(stream, REMOTE_KEEPALIVE_AFTER);
    // BBR keeps its rate despite random loss. But it pauses every ten seconds to measure, which would delay requests.
    if lane == Lane::Bulk {
        let _is_not_offered = sockopt::set_tcp_congestion(stream, "bbr");
    }
}

/// Both sides start with these bytes, so that another protocol on the same port is recognised.
pub(super) const MAGIC: &[u8; 8] = b"sojourn\n";

/// Sends `magic | length u32 | postcard`.
pub(super) async fn write_message<T: Serialize>(stream: &mut (impl AsyncWrite + Unpin), words: &T) -> io::Result<()> {
    let body = postcard::to_vec(words).map_err(io::Error::other)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    stream.write_all(&[MAGIC, &length.to_le_bytes()[..], &body].concat()).await?;
    stream.flush().await
}

/// Reads a greeting, or the answer to it.
///
/// # Errors
/// The connection broke, or the other side speaks something else.
pub async fn read_message<T: for<'de> Deserialize<'de>>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let mut head = [0; MAGIC.len() + 4];
    stream.read_exact(&mut head).await?;
    let (magic, mut length) = head.split_at(MAGIC.len());
    let length = length.get_u32_le() as usize;
    if magic != MAGIC || length > GREETING_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the peer is not a Sojourn node of a compatible version",
        ));
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    postcard::from_bytes(&body).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_greet_as_the_region_writes_and_refuse_what_is_earlier() {
        let region = |version| {
            let written = WrittenFormat::default();
            written.learn(version);
            written
        };
        let (released, current, new) = (region(3), region(FORMAT_VERSION), WrittenFormat::default());
        let speaks = frame_format(FORMAT_VERSION);
        for written in [&released, &current, &new] {
            assert_eq!(refusal(written, speaks), None);
        }
        assert_eq!((refusal(&released, 5), refusal(&new, 5)), (None, None));
        let refused = refusal(&current, 5).expect("the region writes more than that");
        assert_eq!((wanted(&released, &refused), wanted(&new, &refused)), (Some(speaks), Some(speaks)));
        let later = refusal(&released, speaks + 1).expect("nobody knows that here");
        assert_eq!(wanted(&new, &later), Some(speaks));
        // As the first release says it.
        let of_release = "the caller speaks frame format 7, this node 5: upgrade the older of the two";
        assert_eq!((wanted(&new, of_release), wanted(&released, of_release)), (Some(5), Some(5)));
        assert_eq!(wanted(&current, of_release), None, "its region writes what that node cannot read");
        assert_eq!(wanted(&new, "the node is starting"), None);
    }
}
