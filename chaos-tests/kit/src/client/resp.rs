//! As much of Redis's protocol as a client needs. The crate `redis` reads replies, except those that a load only glances at.

use super::transient::is_unavailable;
use anyhow::{Context, bail};
use redis::ServerError;
use std::{
    io::Write,
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};
use tokio::io::AsyncWriteExt;

pub use redis::Value as Reply;

/// How long a server may refuse for now, on a machine that stands still at times, and when it is asked again.
pub const REFUSED_MAX: Duration = Duration::from_secs(180);
pub const PAUSE: Duration = Duration::from_millis(10);

/// The text of a reply, if it has one.
pub fn text(reply: &Reply) -> Option<String> {
    match reply {
        Reply::Okay => Some("OK".to_owned()),
        Reply::BulkString(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        _other => None,
    }
}

/// An error as the server has said it.
pub fn said(error: &ServerError) -> String {
    format!("{} {}", error.code(), error.details().unwrap_or_default())
}

/// Appends one command.
pub fn encode(arguments: &[&[u8]], out: &mut Vec<u8>) {
    head('*', arguments.len(), out);
    for argument in arguments {
        head('$', argument.len(), out);
        out.extend_from_slice(argument);
        out.extend_from_slice(b"\r\n");
    }
}

/// One command.
pub fn encoded(arguments: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    encode(arguments, &mut out);
    out
}

fn head(mark: char, number: usize, out: &mut Vec<u8>) {
    // A vector takes everything.
    let _written = write!(out, "{mark}{number}\r\n");
}

/// A line at the beginning of `bytes`, without its end, and where the next begins.
fn line(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let end = bytes.iter().position(|byte| *byte == b'\r')?;
    (bytes.len() > end + 1).then(|| (&bytes[..end], end + 2))
}

fn number(digits: &[u8]) -> Option<i64> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Sends a command and waits for its reply. No other reply may be due on the stream.
///
/// # Errors
/// The connection broke.
pub async fn exchange(stream: &mut tokio::net::TcpStream, arguments: &[&[u8]]) -> anyhow::Result<Reply> {
    stream.write_all(&encoded(arguments)).await?;
    Ok(redis::parse_redis_value_async(&mut Default::default(), stream).await?)
}

/// A reply that load is checked by, without copying it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Glance<'a> {
    /// `+OK`.
    Ok,
    /// A number.
    Number(i64),
    /// A value of so many bytes.
    Bytes(usize),
    /// So many replies, which follow.
    Array(i64),
    /// No value.
    Nothing,
    /// An error's text.
    Error(&'a [u8]),
}

/// What kind of reply is at the beginning of `bytes`, and its length, once all of it is there.
///
/// # Errors
/// What is no plain reply.
pub fn glance(bytes: &[u8]) -> anyhow::Result<Option<(Glance<'_>, usize)>> {
    let Some((text, next)) = line(bytes) else { return Ok(None) };
    let (mark, text) = text.split_first().context("an empty line")?;
    let glance = match (mark, number(text)) {
        (b'+', _) => Glance::Ok,
        (b'-', _) => Glance::Error(text),
        (b':', Some(number)) => Glance::Number(number),
        (b'*', Some(count)) => Glance::Array(count),
        (b'$', Some(length)) => match usize::try_from(length) {
            Ok(length) if bytes.len() < next + length + 2 => return Ok(None),
            Ok(length) => return Ok(Some((Glance::Bytes(length), next + length + 2))),
            Err(_) => Glance::Nothing,
        },
        _ => bail!("{:?} is no reply to these commands", String::from_utf8_lossy(&bytes[..next])),
    };
    Ok(Some((glance, next)))
}

/// A connection that asks one thing after another.
pub struct Client {
    /// Whom it asks.
    pub address: SocketAddr,
    timeout: Duration,
    /// None after a call that failed: what is left of it would be taken for the next reply.
    stream: Option<TcpStream>,
}

impl Client {
    /// Connects; a reply may take as long as `timeout`.
    ///
    /// # Errors
    /// Nobody listens.
    pub fn connect(address: SocketAddr, timeout: Duration) -> anyhow::Result<Self> {
        Ok(Self { address, timeout, stream: Some(open(address, timeout)?) })
    }

    /// Sends a command and waits for its reply. Connects anew after a call that failed.
    ///
    /// # Errors
    /// The connection broke, or no reply came in time.
    pub fn call(&mut self, arguments: &[&[u8]]) -> anyhow::Result<Reply> {
        let mut stream = self.stream.take().map_or_else(|| open(self.address, self.timeout), Ok)?;
        stream.write_all(&encoded(arguments))?;
        let reply = redis::Parser::new().parse_value(&mut stream)?;
        self.stream = Some(stream);
        Ok(reply)
    }

    /// As [`Client::call`], but sends the command again while the server refuses it for now. So it may be carried out twice.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub fn until_answered(&mut self, arguments: &[&[u8]]) -> anyhow::Result<Reply> {
        let began = Instant::now();
        loop {
            let reply = self.call(arguments)?;
            let is_refused = matches!(&reply, Reply::ServerError(error) if is_unavailable(error.code()));
            if !is_refused || began.elapsed() > REFUSED_MAX {
                return Ok(reply);
            }
            thread::sleep(PAUSE);
        }
    }

    /// The value of a session, as soon as the server does not refuse for now.
    ///
    /// # Errors
    /// See [`Client::call`]; or it refuses for good.
    pub fn get(&mut self, id: &str) -> anyhow::Result<Option<String>> {
        match self.until_answered(&[b"GET", id.as_bytes()])? {
            Reply::Nil => Ok(None),
            reply => text(&reply).map(Some).with_context(|| format!("{id} cannot be read: {reply:?}")),
        }
    }

    /// As [`Client::call`], from the words of a text; an error reply is an error.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub fn say(&mut self, text: &str) -> anyhow::Result<Reply> {
        let words: Vec<&[u8]> = text.split_ascii_whitespace().map(str::as_bytes).collect();
        match self.call(&words)? {
            Reply::ServerError(error) => bail!("`{text}` is answered with: {}", said(&error)),
            reply => Ok(reply),
        }
    }
}

fn open(address: SocketAddr, timeout: Duration) -> anyhow::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_written_as_redis_reads_it() {
        assert_eq!(encoded(&[b"SET", b"k", b"0123456789"]), b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10\r\n0123456789\r\n");
    }

    #[test]
    fn a_glance_tells_the_kind_and_the_length() {
        let cases: [(&[u8], Option<(Glance<'_>, usize)>); 6] = [
            (b"+OK\r\n:2\r\n", Some((Glance::Ok, 5))),
            (b":2\r\n", Some((Glance::Number(2), 4))),
            (b"$3\r\nabc\r\n", Some((Glance::Bytes(3), 9))),
            (b"$3\r\nabc\r", None),
            (b"$-1\r\n", Some((Glance::Nothing, 5))),
            (b"-ERR no\r\n", Some((Glance::Error(b"ERR no"), 9))),
        ];
        for (bytes, expected) in cases {
            assert_eq!(glance(bytes).expect("sound"), expected);
        }
    }
}
