//! The state of a connection: its authentication, namespace, transaction and subscriptions.

use super::{
    args::OwnedArgs,
    clients::Client,
    error::{self, Error},
    reply::Protocol,
    subscriptions::{Hub, Topic},
    tracking::{Modes, Unheard},
};
use bytes::Bytes;
use sojourn_consensus::certificates;
use sojourn_core::{
    Key, NamespaceId, Op, Rules, Version,
    access::{Right, Role},
    admission::Priority,
    policy::{ConcurrentSaves, Namespace, Policy, Stay},
    region::{DEFAULT_NAMESPACE, RegionState},
};
use sojourn_gateway::{
    access::{Login, OpenConnections, UserPlace},
    health::{Callers, Tally},
    notation::numbered_name,
};
use std::{collections::BTreeSet, sync::Arc};

/// The most commands that can be queued after `MULTI`.
pub const QUEUED_COMMANDS_MAX: usize = 65_536;

/// The most bytes of commands that can be queued after `MULTI`.
pub const QUEUED_BYTES_MAX: usize = 64 << 20;

/// The most channels and patterns that a connection can subscribe to.
pub const SUBSCRIPTIONS_MAX: usize = 16_384;

/// The longest name of a client, and of its library and version, in bytes.
pub const NAME_BYTES_MAX: usize = 256;

/// The namespace that a connection works in, with the parts of its policy that are applied before a write is sent to
/// the region.
#[derive(Debug)]
pub struct SelectedNamespace {
    /// Its number.
    pub id: NamespaceId,
    /// Its name.
    pub name: String,
    /// Its policy.
    pub policy: Policy,
    /// The rules for its clients' writes to sessions.
    pub rules: Rules,
    /// The region, which tells minted ids from others.
    pub region: Arc<RegionState>,
    /// Whether values are parsed to extract users and labels.
    pub json: bool,
    /// Whether a save changes only what its client has changed: see the module `saves`.
    pub merges_saves: bool,
}

impl SelectedNamespace {
    /// Whether its sessions stay in their area. Then nothing of them is logged, as they may be at home in another one.
    pub fn stays(&self) -> bool {
        self.policy.stay == Stay::Area
    }

    /// Prepares a namespace of `region`.
    pub fn new(namespace: &Namespace, region: &Arc<RegionState>) -> Self {
        let json = namespace.policy.fields.reads_json();
        Self {
            id: namespace.id,
            name: namespace.name.clone(),
            policy: namespace.policy.clone(),
            rules: namespace.policy.rules(false),
            region: Arc::clone(region),
            json,
            merges_saves: json && namespace.policy.concurrent_saves == ConcurrentSaves::Merge,
        }
    }

    /// The rules for one write, by the keys that it names.
    pub fn rules_for(&self, key: &Key, op: &Op) -> Rules {
        if !self.policy.session_keys.is_set() {
            return self.rules;
        }
        let mut others = Vec::new();
        op.push_keys(&mut others);
        self.policy.rules_for(std::iter::once(key).chain(others).map(Key::id))
    }

    /// Its number for `SELECT`.
    pub fn database(&self) -> u32 {
        self.policy.database.unwrap_or(0)
    }
}

/// Which replies the client wants (`CLIENT REPLY`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplyMode {
    /// All replies.
    #[default]
    On,
    /// No replies.
    Off,
    /// All replies except that to the next command.
    SkipNext,
}

/// Commands between `MULTI` and `EXEC`.
#[derive(Debug, Default)]
pub struct Transaction {
    /// The queued commands.
    pub queue: Vec<OwnedArgs>,
    /// The total length of their arguments.
    pub bytes: usize,
    /// Whether a command could not be queued, so that `EXEC` must fail.
    pub broken: bool,
}

/// A connection's state.
pub struct Session {
    /// The connection as other parts of the node see it.
    pub client: Arc<Client>,
    /// The current namespace; `None` before authentication.
    pub namespace: Option<Arc<SelectedNamespace>>,
    /// Namespaces that its password opened.
    pub granted: Vec<NamespaceId>,
    /// The protocol version.
    pub protocol: Protocol,
    /// Which replies the client wants.
    pub reply_mode: ReplyMode,
    /// The queued commands, if the connection is in a `MULTI`.
    pub transaction: Option<Box<Transaction>>,
    /// The keys that the client watches, with their versions at the time of `WATCH`.
    pub watched: Vec<(Key, Option<Version>)>,
    /// The subscribed channels, each with the namespace in which it was subscribed to.
    pub channels: BTreeSet<(NamespaceId, Bytes)>,
    /// The subscribed patterns, likewise.
    pub patterns: BTreeSet<(NamespaceId, Bytes)>,
    /// Whether the client receives the output of `MONITOR`.
    pub monitors: bool,
    /// How the client hears of changes to what it has read, if it does.
    pub tracking: Option<Box<Modes>>,
    /// What its commands may have changed since their replies were last sent, if anybody keeps copies.
    pub changed: Vec<Key>,
    /// What it has read since then and may keep copies of, in namespaces of which this node does not hear all.
    pub unheard: Unheard,
    /// Whether `READONLY` was sent: reads of sessions that other nodes lead are served instead of answered with
    /// `-MOVED`.
    pub reads_anywhere: bool,
    /// Whether to close the connection after the current replies.
    pub closing: bool,
    /// Whether the client needs no login, because it runs on the node's own machine.
    pub is_trusted: bool,
    /// The user who has logged in on the connection.
    pub login: Option<Login>,
    /// Counts the connection for that user.
    _place: Option<UserPlace>,
    /// Where its requests are counted, and for which namespace and user that is.
    tally: Option<(NamespaceId, Option<Arc<str>>, Arc<Tally>)>,
    /// Whether the client may change sessions in the current namespace.
    pub may_write: bool,
    /// Whether the present commands are steps of a transaction or a script, which read and write values as they are stored.
    pub runs_steps: bool,
    /// Whether the next command has been counted against its user's rate limit already.
    pub is_counted: bool,
    /// What the present transaction publishes once it is done: the namespace, the channel and the message.
    pub messages: Vec<(NamespaceId, Bytes, Bytes)>,
    /// The region's state at the time when `namespace` was last updated.
    region: Arc<RegionState>,
}

impl Session {
    /// The state of a new connection. It starts in the default namespace if that needs no password from this client.
    pub fn new(client: Arc<Client>, is_trusted: bool, region: Arc<RegionState>) -> Self {
        let mut session = Self::outside(client, is_trusted, region);
        session.enter_default();
        session
    }

    /// The state in which the commands of a script run: they may do what this connection may, and change nothing of it.
    pub fn of_script(&self) -> Self {
        Self {
            namespace: self.namespace.clone(),
            granted: self.granted.clone(),
            reads_anywhere: self.reads_anywhere,
            login: self.login.clone(),
            may_write: self.may_write,
            runs_steps: true,
            ..Self::outside(Arc::clone(&self.client), self.is_trusted, Arc::clone(&self.region))
        }
    }

    /// The state of a connection that is in no namespace yet.
    fn outside(client: Arc<Client>, is_trusted: bool, region: Arc<RegionState>) -> Self {
        Self {
            client,
            namespace: None,
            granted: Vec::new(),
            protocol: Protocol::Resp2,
            reply_mode: ReplyMode::On,
            transaction: None,
            watched: Vec::new(),
            channels: BTreeSet::new(),
            patterns: BTreeSet::new(),
            monitors: false,
            tracking: None,
            changed: Vec::new(),
            unheard: Unheard::default(),
            reads_anywhere: false,
            closing: false,
            is_trusted,
            login: None,
            _place: None,
            tally: None,
            may_write: true,
            runs_steps: false,
            is_counted: false,
            messages: Vec::new(),
            region,
        }
    }

    /// Counts a request that may begin so many sessions.
    pub(super) fn count(&mut self, callers: &Callers, saves: u64) {
        let Some(namespace) = self.namespace.as_ref().map(|namespace| namespace.id) else { return };
        let user = self.login.as_ref().map(|login| &login.name);
        self.tally.take_if(|(of, who, _)| (*of, who.as_ref()) != (namespace, user));
        let find = || (namespace, user.cloned(), callers.tally(self.client.peer.ip(), user.cloned(), namespace));
        self.tally.get_or_insert_with(find).2.count(saves);
    }

    /// Counts a request that was refused because of overload.
    pub(super) fn count_refused(&mut self, callers: &Callers, priority: Priority) {
        self.count(callers, 0);
        self.tally.iter().for_each(|(.., tally)| tally.count_refused(priority));
    }

    /// Counts a reply that has waited behind an earlier command, unless that is no more than local work takes.
    pub(super) fn count_blocked(&self, stats: &crate::stats::Stats, waited: std::time::Duration) {
        let ms @ 20.. = sojourn_storage::env::millis(waited) else { return };
        stats.blocked_replies.add(1);
        stats.blocked_ms.add(ms);
        self.tally.iter().for_each(|(.., tally)| tally.count_blocked(ms));
    }

    /// Updates the current namespace if the region's state has changed. The connection ends if its client may no longer hear what
    /// it listens to.
    pub fn refresh(&mut self, region: &Arc<RegionState>) {
        if Arc::ptr_eq(&self.region, region) {
            return;
        }
        self.region = Arc::clone(region);
        if let Some(login) = self.login.take() {
            self.login = login.refreshed(&region.users);
            if self.login.is_none() {
                // The user was dropped. What the connection could do without a login is not what its client expects.
                (self.namespace, self.closing) = (None, true);
                return;
            }
        }
        match &self.namespace {
            None => self.enter_default(),
            Some(selected) => match self.region.namespaces.get(&selected.id) {
                Some(namespace) if self.may_enter(namespace) => {
                    self.may_write = self.may_write_in(namespace);
                    self.namespace = Some(Arc::new(SelectedNamespace::new(namespace, &self.region)));
                }
                Some(_) | None => self.namespace = None,
            },
        }
        let mut topics = self.channels.iter().chain(&self.patterns);
        let may_hear =
            |id: &NamespaceId| self.region.namespaces.get(id).is_some_and(|namespace| self.may_enter(namespace));
        let is_cut_off = self.namespace.is_none() && (self.tracking.is_some() || self.monitors);
        let is_no_operator = self.login.as_ref().is_some_and(|login| login.user.role < Role::Operator);
        if is_cut_off || self.monitors && is_no_operator || !topics.all(|(namespace, _)| may_hear(namespace)) {
            self.closing = true;
        }
    }

    /// The region's state, as of the last [`Session::refresh`].
    pub fn region(&self) -> &Arc<RegionState> {
        &self.region
    }

    /// Whether the client may use a namespace: its user was granted it, or it has given the password, or there is none and
    /// the client is trusted. A numbered database without a password of its own opens with the default namespace.
    pub fn may_enter(&self, namespace: &Namespace) -> bool {
        if self.granted.contains(&namespace.id) {
            return true;
        }
        if let Some(login) = &self.login {
            return login.right(namespace).is_some();
        }
        let opens_with_default = || is_numbered(namespace) && self.granted.contains(&DEFAULT_NAMESPACE);
        namespace.policy.password_hash.is_empty() && (self.is_trusted || opens_with_default())
    }

    fn may_write_in(&self, namespace: &Namespace) -> bool {
        let of_user = self.login.as_ref().is_none_or(|login| login.right(namespace) == Some(Right::Write));
        of_user || self.granted.contains(&namespace.id)
    }

    /// Makes a user's login that of the connection, which continues in the first of the user's namespaces. Whatever it could
    /// do before ends.
    ///
    /// # Errors
    /// The user has too many `open` connections. Then the connection stays as it is.
    pub fn log_in(&mut self, login: Login, open: &OpenConnections) -> Result<(), Error> {
        if self.login.as_ref().is_none_or(|before| before.name != login.name) {
            let place = open.of_user(&login.name, login.user.connections_max, certificates::Protocol::Redis);
            // phpredis throws for this prefix. After any other `ERR` it would go on in the default namespace.
            self._place = Some(place.map_err(|error| format!("ERR AUTH refused: {error}"))?);
        }
        self.granted.clear();
        let region = Arc::clone(&self.region);
        let first = login.user.namespaces(&login.name, region.namespaces.values()).first().copied();
        self.login = Some(login);
        match first {
            Some(namespace) => self.enter(namespace),
            None => self.namespace = None,
        }
        Ok(())
    }

    /// Ends the login of a user, if there is one.
    pub fn log_out(&mut self) {
        (self.login, self._place) = (None, None);
    }

    /// Makes a namespace the current one.
    pub fn enter(&mut self, namespace: &Namespace) {
        let selected = Arc::new(SelectedNamespace::new(namespace, &self.region));
        self.may_write = self.may_write_in(namespace);
        let mut details = self.client.details.lock();
        details.database = selected.database();
        details.user = self.login.as_ref().map_or_else(|| selected.name.clone(), |login| login.name.to_string());
        drop(details);
        self.namespace = Some(selected);
    }

    fn enter_default(&mut self) {
        let region = Arc::clone(&self.region);
        match region.namespaces.get(&DEFAULT_NAMESPACE) {
            Some(namespace) if self.may_enter(namespace) => self.enter(namespace),
            Some(_) | None => self.namespace = None,
        }
    }

    /// Makes the namespace with the number `number` the current one.
    ///
    /// # Errors
    /// There is no such namespace, or the client may not use it.
    pub fn select(&mut self, number: u32) -> Result<(), Error> {
        let region = Arc::clone(&self.region);
        let named = region.namespaces.values().find(|namespace| namespace.policy.database == Some(number));
        let current = self.namespace.as_ref().map(|selected| (selected.id, selected.policy.database));
        match (named, current) {
            (Some(namespace), _) if self.may_enter(namespace) => self.enter(namespace),
            // If a client has authenticated to a namespace without a number, that namespace counts as number 0.
            (_, Some((_, None))) if number == 0 => {}
            (Some(_), _) => return Err(OTHER_PASSWORD),
            (None, _) => return Err(error::BAD_DATABASE),
        }
        Ok(())
    }

    /// The namespace with the number `number`, for a command that writes to it from the current one.
    ///
    /// # Errors
    /// There is no such namespace, or the client may not write to it.
    pub fn other(&self, number: u32) -> Result<Arc<SelectedNamespace>, Error> {
        let mut all = self.region.namespaces.values();
        match all.find(|namespace| namespace.policy.database == Some(number)) {
            Some(namespace) if self.may_enter(namespace) && self.may_write_in(namespace) => {
                Ok(Arc::new(SelectedNamespace::new(namespace, &self.region)))
            }
            Some(_) => Err(OTHER_PASSWORD),
            None => Err(error::BAD_DATABASE),
        }
    }

    /// The current namespace.
    ///
    /// # Errors
    /// `NOAUTH` if the connection has none yet, `NOPERM` if its user may use none.
    pub fn namespace(&self) -> Result<&Arc<SelectedNamespace>, Error> {
        self.namespace.as_ref().ok_or_else(|| match &self.login {
            None => error::NO_AUTH,
            Some(Login { name, .. }) => format!(
                "NOPERM user {name} has no access to any namespace; grant it with `sojourn user set {name} --grant`"
            )
            .into(),
        })
    }

    /// Whether a save of the present command changes only what its client has changed.
    pub fn merges_saves(&self) -> bool {
        !self.runs_steps && self.namespace.as_ref().is_some_and(|selected| selected.merges_saves)
    }

    /// The subscribed channels, or patterns.
    pub fn topics(&mut self, topic: Topic) -> &mut BTreeSet<(NamespaceId, Bytes)> {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
        }
    }

    /// The number of subscribed channels and patterns.
    pub fn subscription_count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Whether only subscription commands are allowed, because RESP2 cannot distinguish replies from messages.
    pub fn is_subscriber_only(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.subscription_count() > 0
    }

    /// Ends a `MULTI` and forgets the watched keys.
    pub fn end_transaction(&mut self) {
        self.transaction = None;
        self.watched.clear();
        self.client.details.lock().queued = None;
    }

    /// Ends all subscriptions, `MONITOR` and `CLIENT TRACKING`.
    pub fn leave(&mut self, hub: &Hub) {
        let id = self.client.id;
        for (namespace, name) in std::mem::take(&mut self.channels) {
            hub.unsubscribe(Topic::Channel, namespace, &name, id);
        }
        for (namespace, name) in std::mem::take(&mut self.patterns) {
            hub.unsubscribe(Topic::Pattern, namespace, &name, id);
        }
        if std::mem::take(&mut self.monitors) {
            hub.stop_monitor(id);
        }
        if self.tracking.take().is_some() {
            hub.tracking.stop(id);
        }
        let mut details = self.client.details.lock();
        (details.channels, details.patterns, details.monitors) = (0, 0, false);
    }

    /// Resets the connection to its initial state (`RESET`).
    pub fn reset(&mut self, hub: &Hub) {
        self.leave(hub);
        self.end_transaction();
        self.protocol = Protocol::Resp2;
        self.reply_mode = ReplyMode::On;
        self.reads_anywhere = false;
        self.granted.clear();
        self.log_out();
        let mut details = self.client.details.lock();
        (details.name, details.protocol, details.readonly) = (String::new(), Protocol::Resp2, false);
        drop(details);
        self.enter_default();
    }
}

/// How many databases Redis has by default. Whoever selects one of them gets it.
pub const DATABASES: u32 = 16;

fn is_numbered(namespace: &Namespace) -> bool {
    namespace.policy.database.is_some_and(|database| namespace.name == numbered_name(database))
}

/// The password is that of another namespace.
pub const OTHER_PASSWORD: Error =
    Error::new("NOPERM the password of this connection is not valid for the namespace with this database number");

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::access::{ALL_NAMESPACES, User};
    use std::net::SocketAddr;

    #[test]
    fn who_may_no_longer_enter_hears_nothing_more() {
        let address = SocketAddr::from(([127, 0, 0, 1], 7_401));
        let (client, _inbox) = Client::new(1, address, address);
        let mut session = Session::new(client, true, Arc::new(RegionState::default()));
        session.channels.insert((DEFAULT_NAMESPACE, Bytes::from_static(b"__keyevent@0__:set")));
        let mut region = RegionState { world: 7, ..RegionState::default() };
        session.refresh(&Arc::new(region.clone()));
        assert!(!session.closing);
        let namespace = region.namespaces.get_mut(&DEFAULT_NAMESPACE).expect("it exists");
        namespace.policy.password_hash = "of a password".to_owned();
        session.refresh(&Arc::new(region));
        assert!(session.closing);
    }

    #[test]
    fn who_is_no_operator_any_more_sees_nobody() {
        let address = SocketAddr::from(([127, 0, 0, 1], 7_401));
        let grants = || [(ALL_NAMESPACES.to_owned(), Right::Write)].into();
        let user = |role| User { role, grants: grants(), ..User::default() };
        let region =
            |role| Arc::new(RegionState { users: [("ada".to_owned(), user(role))].into(), ..RegionState::default() });
        let (client, _inbox) = Client::new(1, address, address);
        let mut session = Session::new(client, true, region(Role::Operator));
        session.login = Some(Login { name: "ada".into(), user: user(Role::Operator) });
        session.monitors = true;
        session.refresh(&region(Role::Admin));
        assert!(!session.closing);
        session.refresh(&region(Role::Application));
        assert!(session.closing);
    }
}
