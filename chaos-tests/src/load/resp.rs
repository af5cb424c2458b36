//! Redis's protocol: `SET key value EX seconds` as session stores send it, `GET key`.

use super::{
    keys::KEY_BYTES,
    net::connect,
    target::{Confirm, Operation, Refused},
};
use anyhow::{bail, ensure};
use sojourn_test_kit::client::{
    resp::{Glance, encode, glance},
    transient::is_unavailable,
};
use std::{fmt, net::SocketAddr};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream, rustls::pki_types::ServerName};

/// A day, as sessions have it.
pub(super) const LIFETIME_S: u64 = 86_400;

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

/// A connection that asks one thing after another.
pub struct RespConnection<S = TcpStream> {
    stream: S,
    out: Vec<u8>,
    input: Vec<u8>,
    confirm: Confirm,
    lifetime_s: String,
    views: u64,
}

impl RespConnection {
    /// Connects.
    pub async fn open(address: SocketAddr, confirm: Confirm) -> anyhow::Result<Self> {
        Ok(Self::over(connect(address).await?, confirm))
    }
}

impl RespConnection<TlsStream<TcpStream>> {
    /// Connects over TLS and logs in.
    pub async fn log_in(address: SocketAddr, Login { user, password, tls }: &Login) -> anyhow::Result<Self> {
        let stream = connect(address).await?;
        let mut connection = Self::over(tls.connect(ServerName::from(address.ip()), stream).await?, Confirm::None);
        encode(&[b"AUTH", user.as_bytes(), password.as_bytes()], &mut connection.out);
        connection.send().await?;
        connection.answer(|reply| ensure_is(reply, reply == Glance::Ok)).await?;
        Ok(connection)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> RespConnection<S> {
    fn over(stream: S, confirm: Confirm) -> Self {
        let (out, input) = (Vec::with_capacity(64 << 10), Vec::with_capacity(64 << 10));
        Self { stream, out, input, confirm, lifetime_s: LIFETIME_S.to_string(), views: 0 }
    }

    /// The same connection, which gives sessions another lifetime.
    pub fn expiring(self, lifetime_s: u64) -> Self {
        Self { lifetime_s: lifetime_s.to_string(), ..self }
    }

    /// Writes sessions in one pipeline, each with its deadline in ms since the Unix epoch. Returns whether none was refused for now.
    pub async fn set_all(&mut self, sessions: &[([u8; KEY_BYTES], &[u8], u64)]) -> anyhow::Result<bool> {
        self.out.clear();
        for (key, value, deadline_ms) in sessions {
            encode(&[b"SET", key, value, b"PXAT", deadline_ms.to_string().as_bytes()], &mut self.out);
        }
        self.send().await?;
        Ok(self.answers(sessions.len(), |reply| reply == Glance::Ok).await? == 0)
    }

    /// Reads or writes sessions in one pipeline, whose writes are confirmed together. Returns how many were refused for now.
    pub async fn pipeline(
        &mut self,
        operation: Operation,
        sessions: &[([u8; KEY_BYTES], &[u8])],
    ) -> anyhow::Result<u64> {
        self.out.clear();
        if operation == Operation::Get {
            sessions.iter().for_each(|(key, _)| encode(&[b"GET", key], &mut self.out));
            self.send().await?;
            return self.answers(sessions.len(), |reply| matches!(reply, Glance::Bytes(_))).await;
        }
        for (key, value) in sessions {
            encode(&[b"SET", key, value, b"EX", self.lifetime_s.as_bytes()], &mut self.out);
        }
        self.send_writes().await?;
        let refused = self.answers(sessions.len(), |reply| reply == Glance::Ok).await?;
        self.confirmation().await.map(|()| refused)
    }

    /// Waits for so many replies. Returns how many are refusals for now.
    async fn answers(&mut self, count: usize, is_expected: fn(Glance<'_>) -> bool) -> anyhow::Result<u64> {
        let mut refused = 0;
        for _ in 0..count {
            match self.answer(|reply| ensure_is(reply, is_expected(reply))).await {
                Err(error) if error.is::<Refused>() => refused += 1,
                answered => answered?,
            }
        }
        Ok(refused)
    }

    async fn send(&mut self) -> anyhow::Result<()> {
        self.stream.write_all(&self.out).await?;
        // Only TLS keeps something back.
        Ok(self.stream.flush().await?)
    }

    /// Writes a session.
    pub async fn set(&mut self, key: &[u8; KEY_BYTES], value: &[u8]) -> anyhow::Result<()> {
        self.out.clear();
        encode(&[b"SET", key, value, b"EX", self.lifetime_s.as_bytes()], &mut self.out);
        self.write(Glance::Ok).await
    }

    /// See [`super::Operation::View`].
    pub async fn view(&mut self, key: &[u8; KEY_BYTES], value: &[u8]) -> anyhow::Result<()> {
        self.views += 1;
        if !self.views.is_multiple_of(10) {
            return self.extend(key).await;
        }
        self.get(key).await?;
        self.set(key, value).await
    }

    /// Reads a session and extends it.
    pub async fn extend(&mut self, key: &[u8; KEY_BYTES]) -> anyhow::Result<()> {
        self.get(key).await?;
        self.out.clear();
        encode(&[b"EXPIRE", key, self.lifetime_s.as_bytes()], &mut self.out);
        self.write(Glance::Number(1)).await
    }

    /// Sends the encoded write, and waits until it counts as done.
    async fn write(&mut self, expected: Glance<'_>) -> anyhow::Result<()> {
        self.send_writes().await?;
        self.answer(|reply| ensure_is(reply, reply == expected)).await?;
        self.confirmation().await
    }

    async fn send_writes(&mut self) -> anyhow::Result<()> {
        match self.confirm {
            Confirm::None => {}
            Confirm::Received => encode(&[b"WAIT", b"1", CONFIRM_MS], &mut self.out),
            Confirm::Synced => encode(&[b"WAITAOF", b"1", b"1", CONFIRM_MS], &mut self.out),
        }
        self.send().await
    }

    async fn confirmation(&mut self) -> anyhow::Result<()> {
        match self.confirm {
            Confirm::None => Ok(()),
            Confirm::Received => self.replicas().await,
            Confirm::Synced => {
                // An array of two: synced here, and by how many replicas.
                self.answer(|reply| ensure_is(reply, reply == Glance::Array(2))).await?;
                self.answer(|reply| ensure_is(reply, reply == Glance::Number(1))).await?;
                self.replicas().await
            }
        }
    }

    async fn replicas(&mut self) -> anyhow::Result<()> {
        self.answer(|reply| ensure_is(reply, matches!(reply, Glance::Number(count) if count >= 1))).await
    }

    /// Reads a session.
    pub async fn get(&mut self, key: &[u8; KEY_BYTES]) -> anyhow::Result<()> {
        self.read(key, |reply| matches!(reply, Glance::Bytes(_))).await
    }

    /// Reads a key that does not exist.
    pub async fn miss(&mut self, key: &[u8; KEY_BYTES]) -> anyhow::Result<()> {
        self.read(key, |reply| reply == Glance::Nothing).await
    }

    async fn read(&mut self, key: &[u8; KEY_BYTES], is_expected: fn(Glance<'_>) -> bool) -> anyhow::Result<()> {
        self.out.clear();
        encode(&[b"GET", key], &mut self.out);
        self.send().await?;
        self.answer(|reply| ensure_is(reply, is_expected(reply))).await
    }

    /// Waits for one reply, looks at it and forgets it.
    async fn answer(&mut self, look: impl Fn(Glance<'_>) -> anyhow::Result<()>) -> anyhow::Result<()> {
        loop {
            if let Some((reply, length)) = glance(&self.input)? {
                let looked = look(reply);
                self.input.drain(..length);
                return looked;
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                bail!("the server closed the connection");
            }
        }
    }
}

fn ensure_is(reply: Glance<'_>, expected: bool) -> anyhow::Result<()> {
    if let Glance::Error(text) = reply {
        let text = String::from_utf8_lossy(text).into_owned();
        return Err(if is_unavailable(&text) { Refused(text).into() } else { anyhow::anyhow!("refused: {text}") });
    }
    ensure!(expected, "an unexpected reply: {reply:?}");
    Ok(())
}
