//! Redis's protocol: `SET key value EX seconds` as session stores send it, `GET key`.

use super::{
    keys::KEY_BYTES,
    net::connect,
    target::{Confirm, Operation, Protocol, Session},
};
use anyhow::{bail, ensure};
use sojourn_test_kit::client::{
    resp::{Glance, encode, glance},
    transient::is_unavailable,
};
use std::{fmt, net::SocketAddr};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

/// A day, as sessions have it.
const LIFETIME_S: u64 = 86_400;

/// How long a replica may take before a write counts as failed.
const CONFIRM_MS: &[u8] = b"60000";

/// Who asks over TLS.
#[derive(Clone)]
pub struct Login {
    /// The user's name.
    pub user: &'static str,
    /// The password.
    pub password: &'static str,
    /// Trusts the authority that certifies the nodes.
    pub tls: TlsConnector,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.user)
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// A connection that asks one thing after another.
pub struct RespConnection {
    stream: Box<dyn Stream>,
    out: Vec<u8>,
    input: Vec<u8>,
    confirm: Confirm,
    lifetime_s: String,
    views: u64,
}

impl RespConnection {
    /// Connects, and logs in over TLS if the protocol says so.
    pub async fn open(address: SocketAddr, protocol: &Protocol) -> anyhow::Result<Self> {
        let confirm = if let Protocol::Resp(confirm) = protocol { *confirm } else { Confirm::None };
        let lifetime_s = if let Protocol::Expiring(seconds) = protocol { *seconds } else { LIFETIME_S }.to_string();
        let (out, input) = (Vec::with_capacity(64 << 10), Vec::with_capacity(64 << 10));
        let mut connection =
            Self { stream: Box::new(connect(address).await?), out, input, confirm, lifetime_s, views: 0 };
        if let Protocol::Secured(Login { user, password, tls }) = protocol {
            connection.stream = Box::new(tls.connect(ServerName::from(address.ip()), connection.stream).await?);
            encode(&[b"AUTH", user.as_bytes(), password.as_bytes()], &mut connection.out);
            ensure!(connection.exchange(1, |reply| reply == Glance::Ok).await? == 0, "the login was refused");
        }
        Ok(connection)
    }

    /// Writes sessions in one pipeline, each with its deadline in ms since the Unix epoch. Returns whether none was refused for now.
    pub async fn set_all(&mut self, sessions: &[([u8; KEY_BYTES], &[u8], u64)]) -> anyhow::Result<bool> {
        for (key, value, deadline_ms) in sessions {
            encode(&[b"SET", key, value, b"PXAT", deadline_ms.to_string().as_bytes()], &mut self.out);
        }
        Ok(self.write(sessions.len(), |reply| reply == Glance::Ok).await? == 0)
    }

    /// Does an operation on sessions in one pipeline, whose writes are confirmed together. Returns how many were refused for now.
    pub async fn perform(&mut self, operation: Operation, sessions: &[Session<'_>]) -> anyhow::Result<u64> {
        self.views += u64::from(operation == Operation::View);
        let only_writes = matches!(operation, Operation::Create | Operation::Update);
        if !only_writes {
            sessions.iter().for_each(|(key, _)| encode(&[b"GET", key], &mut self.out));
            let is_expected = |reply: Glance<'_>| match operation {
                Operation::Miss => reply == Glance::Nothing,
                _ => matches!(reply, Glance::Bytes(_)),
            };
            let refused = self.exchange(sessions.len(), is_expected).await?;
            if refused > 0 || matches!(operation, Operation::Get | Operation::Miss) {
                return Ok(refused);
            }
        }
        let saves = only_writes || operation == Operation::View && self.views.is_multiple_of(10);
        let lifetime_s = self.lifetime_s.as_bytes();
        for (key, value) in sessions {
            let command: &[&[u8]] =
                if saves { &[b"SET", key, value, b"EX", lifetime_s] } else { &[b"EXPIRE", key, lifetime_s] };
            encode(command, &mut self.out);
        }
        self.write(sessions.len(), |reply| reply == if saves { Glance::Ok } else { Glance::Number(1) }).await
    }

    /// As [`Self::exchange`] for writes, and waits until they count as done.
    async fn write(&mut self, count: usize, is_expected: impl Fn(Glance<'_>) -> bool) -> anyhow::Result<u64> {
        match self.confirm {
            Confirm::None => return self.exchange(count, is_expected).await,
            Confirm::Received => encode(&[b"WAIT", b"1", CONFIRM_MS], &mut self.out),
            Confirm::Synced => encode(&[b"WAITAOF", b"1", b"1", CONFIRM_MS], &mut self.out),
        }
        let mut refused = self.exchange(count, is_expected).await?;
        if self.confirm == Confirm::Synced {
            // `WAITAOF` answers an array of two: synced here, and by how many replicas.
            ensure!(self.answers(1, |reply| reply == Glance::Array(2)).await? == 0, "WAITAOF was refused");
            refused += self.answers(1, |reply| reply == Glance::Number(1)).await?;
        }
        Ok(refused + self.answers(1, |reply| matches!(reply, Glance::Number(1..))).await?)
    }

    /// Sends what is encoded, and waits for so many replies. Returns how many are refusals for now.
    async fn exchange(&mut self, count: usize, is_expected: impl Fn(Glance<'_>) -> bool) -> anyhow::Result<u64> {
        self.stream.write_all(&self.out).await?;
        self.out.clear();
        // Only TLS keeps something back.
        self.stream.flush().await?;
        self.answers(count, is_expected).await
    }

    async fn answers(&mut self, mut count: usize, is_expected: impl Fn(Glance<'_>) -> bool) -> anyhow::Result<u64> {
        let (mut refused, mut used) = (0, 0);
        while count > 0 {
            let Some((reply, length)) = glance(&self.input[used..])? else {
                ensure!(self.stream.read_buf(&mut self.input).await? > 0, "the server closed the connection");
                continue;
            };
            match reply {
                Glance::Error(text) if is_unavailable(&String::from_utf8_lossy(text)) => refused += 1,
                Glance::Error(text) => bail!("refused: {}", String::from_utf8_lossy(text)),
                _ => ensure!(is_expected(reply), "an unexpected reply: {reply:?}"),
            }
            (used, count) = (used + length, count - 1);
        }
        self.input.drain(..used);
        Ok(refused)
    }
}
