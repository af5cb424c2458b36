//! Logins: who a caller is, and what it may do. All protocols ask the same [`Gatekeeper`].
//!
//! Callers on the node's own machine need no login, unless the node is told not to trust them. Everybody else has to be a
//! user, or to know the password of a namespace, which opens only that.

mod failures;
mod open_connections;
mod request_rates;

pub use failures::Guesses;
pub use open_connections::{AddressPlace, OpenConnections, TooManyConnections, UserPlace, Visitors};

use crate::health::Symptoms;
use base64::{Engine, engine::general_purpose::STANDARD};
use failures::Failures;
use prometheus::{IntCounterVec, Opts};
use request_rates::RequestRates;
use sojourn_cluster::api::{passwords::Passwords, user_secrets};
use sojourn_consensus::trace;
use sojourn_core::{
    Stamp,
    access::{Right, Role, User, Users},
    admission::Priority,
    policy::Namespace,
};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// What a caller says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// A user's name with a password or a token.
    Password {
        /// The name.
        user: String,
        /// The password.
        secret: Box<[u8]>,
    },
    /// A token, which names its user.
    Token(String),
}

impl Credentials {
    /// Reads an `Authorization` header: `Bearer` with a token, or `Basic` with name and password (RFC 7617).
    pub fn of_header(header: &str) -> Option<Self> {
        let (scheme, rest) = header.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Self::Token(rest.trim().to_owned()));
        }
        let decoded = scheme.eq_ignore_ascii_case("basic").then(|| STANDARD.decode(rest.trim()).ok())??;
        let colon = decoded.iter().position(|byte| *byte == b':')?;
        let user = String::from_utf8(decoded[..colon].to_vec()).ok()?;
        Some(Self::Password { user, secret: decoded[colon + 1..].into() })
    }
}

/// A user who has logged in, as of then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The user's name.
    pub name: Arc<str>,
    /// The user.
    pub user: User,
}

/// Who asks for something, for the audit log and for pages that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The user's name; `None` for somebody on the node's own machine.
    pub name: Option<Arc<str>>,
    /// What the caller may do with the cluster.
    pub role: Role,
    /// Where the caller is.
    pub address: IpAddr,
}

/// Why a login was refused. Unknown names and wrong passwords are not told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotLoggedIn {
    /// The name or the secret is wrong, or the token has ended.
    #[error("invalid user name or password, or expired token")]
    Wrong,
    /// Too many logins from this address have failed.
    #[error("too many failed logins from this address: try again in a minute")]
    TooMany,
}

/// A refused login, for whoever keeps a record of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// `redis`, `grpc` or `http`.
    pub protocol: &'static str,
    /// The name that was given, if there is such a user or namespace. Others may be mistyped passwords.
    pub user: Option<String>,
    /// Where it came from.
    pub address: IpAddr,
    /// Why.
    pub reason: NotLoggedIn,
}

/// A key for [`Gatekeeper::new`].
pub fn random_key(random: impl Fn() -> u64) -> [u8; 32] {
    let mut key = [0; 32];
    key.chunks_mut(8).for_each(|chunk| chunk.copy_from_slice(&random().to_le_bytes()));
    key
}

/// Checks logins for all protocols of a node.
pub struct Gatekeeper {
    passwords: Passwords,
    failures: Failures,
    rates: RequestRates,
    symptoms: Arc<Symptoms>,
    connections: Arc<OpenConnections>,
    refused: IntCounterVec,
    on_refused: Box<dyn Fn(Refused) + Send + Sync>,
    trusts_loopback: bool,
}

/// A hash that nothing has. It is checked where a user is unknown, so that an answer takes as long as with a known one.
const OF_NOBODY: &str = "argon2id$19456$2$00000000000000000000000000000000$00";

impl Gatekeeper {
    /// A gatekeeper that remembers right passwords under `key`, which should be random, and tells `on_refused` of each
    /// refused login.
    pub fn new(
        key: [u8; 32],
        trusts_loopback: bool,
        connections: Arc<OpenConnections>,
        on_refused: impl Fn(Refused) + Send + Sync + 'static,
    ) -> Self {
        let options =
            Opts::new("logins_refused_total", "Rejected login attempts, usually because of a wrong password.");
        // The name and the label are valid, so this cannot fail.
        #[allow(clippy::expect_used)]
        let refused = IntCounterVec::new(options, &["protocol"]).expect("a valid metric");
        ["redis", "grpc", "http"].iter().for_each(|protocol| drop(refused.with_label_values(&[*protocol])));
        Self {
            passwords: Passwords::new(key),
            failures: Failures::default(),
            rates: RequestRates::default(),
            symptoms: Arc::default(),
            connections,
            refused,
            on_refused: Box::new(on_refused),
            trusts_loopback,
        }
    }

    /// Counts refused logins by protocol.
    pub fn metric(&self) -> &IntCounterVec {
        &self.refused
    }

    /// The connections of the node, which have limits.
    pub fn connections(&self) -> &Arc<OpenConnections> {
        &self.connections
    }

    /// What callers ask, and what goes wrong for them.
    pub fn symptoms(&self) -> &Arc<Symptoms> {
        &self.symptoms
    }

    /// The logins that were refused in the last minute; `None` if there were none.
    pub fn guesses(&self) -> Option<Guesses> {
        self.failures.lately()
    }

    /// Whether a user may make a further request now, as far as this node knows of the others.
    pub fn may_ask(&self, login: &Login, priority: impl FnOnce() -> Priority) -> bool {
        let most = login.user.requests_per_s_max;
        let take = |priority: Priority| self.rates.take(&login.name, most, priority.overdraft_s());
        most == 0 || take(Priority::New) || take(priority())
    }

    /// The same for a read that waits for its user's limit.
    pub fn may_read(&self, login: &Login, waited: std::time::Duration) -> bool {
        self.rates.take(
            &login.name,
            login.user.requests_per_s_max,
            sojourn_core::admission::waiting_overdraft_s(waited),
        )
    }

    /// Whether a caller from this address needs no login.
    pub fn trusts(&self, address: IpAddr) -> bool {
        self.trusts_loopback && address.to_canonical().is_loopback()
    }

    /// The user with these credentials.
    ///
    /// # Errors
    /// There is none. After several failures from an address the answer takes longer, and at some point no further
    /// password from there is looked at; one that was right before still is.
    pub async fn log_in(
        &self,
        users: &Users,
        credentials: &Credentials,
        (protocol, address): (&'static str, IpAddr),
        now: Stamp,
    ) -> Result<Login, NotLoggedIn> {
        let (name, secret) = match credentials {
            Credentials::Password { user, secret } => (user.as_str(), &**secret),
            Credentials::Token(token) => (user_secrets::user_of_token(token).unwrap_or_default(), token.as_bytes()),
        };
        let user = users.get(name);
        let hashes: Vec<&str> = user.map(|user| hashes(user, now)).unwrap_or_default();
        let login = || user.map(|user| Login { name: name.into(), user: user.clone() }).ok_or(NotLoggedIn::Wrong);
        if hashes.iter().any(|hash| self.passwords.is_remembered(secret, hash)) {
            return login();
        }
        let refused = |reason| Refused { protocol, user: user.map(|_| name.to_owned()), address, reason };
        let Some(wait) = self.failures.wait(address) else { return Err(self.note(refused(NotLoggedIn::TooMany))) };
        for hash in hashes.iter().chain(hashes.is_empty().then_some(&OF_NOBODY)) {
            if self.passwords.check(secret, hash).await {
                return login();
            }
        }
        Err(self.refuse(refused(NotLoggedIn::Wrong), wait).await)
    }

    /// Notes that a password was wrong which somebody else has checked, and waits as long as its caller has to.
    pub async fn note_wrong(&self, refused: Refused) {
        let wait = self.failures.wait(refused.address).unwrap_or(failures::WAIT_MAX);
        self.refuse(refused, wait).await;
    }

    /// Notes a refused login, waits as long as its caller has to, and returns the reason.
    async fn refuse(&self, refused: Refused, wait: Duration) -> NotLoggedIn {
        let reason = self.note(refused);
        tokio::time::sleep(wait).await;
        reason
    }

    fn note(&self, refused: Refused) -> NotLoggedIn {
        let reason = refused.reason;
        match reason {
            NotLoggedIn::Wrong => self.failures.count(refused.address),
            NotLoggedIn::TooMany => self.failures.count_unheard(refused.address),
        }
        self.refused.with_label_values(&[refused.protocol]).inc();
        (self.on_refused)(refused);
        // Whoever guesses has to wait, which is not what is looked for among slow requests.
        trace::hold_up();
        reason
    }

    /// Those of `doors` that a password opens; they are namespaces with the hashes of their passwords. `name` is what the
    /// caller called itself, if something has that name.
    ///
    /// # Errors
    /// It opens none of them. As [`Gatekeeper::log_in`] says, failures have to wait, and do not go on for ever.
    pub async fn open<T: Copy>(
        &self,
        doors: Vec<(T, &str)>,
        (name, password): (Option<&str>, &[u8]),
        (protocol, address): (&'static str, IpAddr),
    ) -> Result<Vec<T>, NotLoggedIn> {
        let is_known = |(_, hash): &&(T, &str)| self.passwords.is_remembered(password, hash);
        let known: Vec<T> = doors.iter().filter(is_known).map(|(door, _)| *door).collect();
        if !known.is_empty() {
            return Ok(known);
        }
        let refused = |reason| Refused { protocol, user: name.map(str::to_owned), address, reason };
        let Some(wait) = self.failures.wait(address) else { return Err(self.note(refused(NotLoggedIn::TooMany))) };
        let opened = self.opened(doors, password).await;
        if opened.is_empty() {
            return Err(self.refuse(refused(NotLoggedIn::Wrong), wait).await);
        }
        Ok(opened)
    }

    /// The same for a caller who is let in anyway: it may be that none is opened.
    pub async fn opened<T>(&self, doors: Vec<(T, &str)>, password: &[u8]) -> Vec<T> {
        let mut opened = Vec::new();
        for (door, hash) in doors {
            if self.passwords.check(password, hash).await {
                opened.push(door);
            }
        }
        opened
    }
}

/// The hashes of everything that opens the door to a user now; tokens come first, since they cost least to check.
fn hashes(user: &User, now: Stamp) -> Vec<&str> {
    let tokens = user.tokens.values().filter(|token| token.ends_at > now).map(|token| token.hash.as_str());
    tokens.chain(user.passwords.iter().map(String::as_str)).collect()
}

impl Login {
    /// What the user may do with the sessions of a namespace; `None` for nothing.
    pub fn right(&self, namespace: &Namespace) -> Option<Right> {
        self.user.right(&namespace.name)
    }

    /// The same user as of a later state; `None` if it was dropped.
    pub fn refreshed(&self, users: &Users) -> Option<Self> {
        let user = users.get(&*self.name)?;
        Some(Self { name: self.name.clone(), user: user.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::access::Token;
    use std::{
        net::Ipv4Addr,
        sync::atomic::{AtomicUsize, Ordering::Relaxed},
    };

    fn gatekeeper(on_refused: impl Fn(Refused) + Send + Sync + 'static) -> Gatekeeper {
        Gatekeeper::new([0; 32], true, Arc::new(OpenConnections::new(None)), on_refused)
    }

    const HERE: (&str, IpAddr) = ("http", IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)));

    fn password(user: &str, secret: &str) -> Credentials {
        Credentials::Password { user: user.into(), secret: secret.as_bytes().into() }
    }

    #[tokio::test(start_paused = true)]
    async fn two_passwords_and_a_token_open_the_door_until_they_end() {
        let token = user_secrets::token("ada", &[1; 32]);
        let hash = |secret: &str| user_secrets::hash_password(secret.as_bytes(), &[3; 16]);
        let user = User {
            passwords: vec![hash("next"), hash("last")],
            tokens: [("ci".to_owned(), Token { hash: user_secrets::hash_token(token.as_bytes()), ends_at: 10 })].into(),
            ..User::default()
        };
        let users = Users::from([("ada".to_owned(), user)]);
        let refusals = Arc::new(AtomicUsize::new(0));
        let counted = refusals.clone();
        let gate = gatekeeper(move |_| {
            counted.fetch_add(1, Relaxed);
        });
        for right in [password("ada", "next"), password("ada", "last"), Credentials::Token(token.clone())] {
            assert_eq!(
                gate.log_in(&users, &right, HERE, 9).await.map(|login| login.name),
                Ok("ada".into()),
                "{right:?}"
            );
        }
        let wrong =
            [password("ada", "older"), password("bob", "next"), password("", ""), Credentials::Token("x".into())];
        for wrong in &wrong {
            assert_eq!(gate.log_in(&users, wrong, HERE, 9).await, Err(NotLoggedIn::Wrong), "{wrong:?}");
        }
        assert_eq!(gate.log_in(&users, &Credentials::Token(token), HERE, 10).await, Err(NotLoggedIn::Wrong));
        assert_eq!(refusals.load(Relaxed), wrong.len() + 1);
    }

    #[test]
    fn headers_are_read_as_clients_send_them() {
        assert_eq!(Credentials::of_header("Basic YWRhOmE6Yg=="), Some(password("ada", "a:b")));
        assert_eq!(Credentials::of_header("bearer sojourn_x_1"), Some(Credentials::Token("sojourn_x_1".into())));
        for header in ["", "Basic", "Basic ???", "Basic YWRh", "Digest YWRhOmE6Yg=="] {
            assert_eq!(Credentials::of_header(header), None, "{header}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn guessing_ends_and_a_known_password_still_works() {
        let users = Users::from([(
            "ada".to_owned(),
            User { passwords: vec![user_secrets::hash_token(b"right")], ..User::default() },
        )]);
        let gate = gatekeeper(|_| {});
        assert!(gate.log_in(&users, &password("ada", "right"), HERE, 0).await.is_ok());
        let mut guesses = 0;
        while gate.log_in(&users, &password("ada", &guesses.to_string()), HERE, 0).await == Err(NotLoggedIn::Wrong) {
            guesses += 1;
            assert!(guesses < 1_000, "guessing goes on for ever");
        }
        assert!(gate.log_in(&users, &password("ada", "right"), HERE, 0).await.is_ok());
        let before = gate.guesses().expect("there were some");
        assert_eq!(gate.log_in(&users, &password("ada", "x"), HERE, 0).await, Err(NotLoggedIn::TooMany));
        assert_eq!(
            gate.guesses(),
            Some(Guesses { count: before.count + 1, most_from: HERE.1, most: before.count + 1 }),
            "it is seen that it goes on"
        );
        let elsewhere = ("http", IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)));
        assert_eq!(gate.log_in(&users, &password("ada", "x"), elsewhere, 0).await, Err(NotLoggedIn::Wrong));
    }
}
