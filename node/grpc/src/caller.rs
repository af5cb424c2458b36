//! Reads the caller's identity and timeout from the metadata of a call.

use sojourn_cluster::{api, geo::client_address::parse_address};
use sojourn_gateway::{access::Credentials, connections::Peer};
use sojourn_proto::sessions::{CLIENT_ADDRESS_METADATA, NAMESPACE_METADATA, PASSWORD_METADATA, USER_METADATA};
use std::{
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};
use tonic::codegen::http::{Extensions, HeaderMap, header::AUTHORIZATION};

/// The timeout of a call that does not carry one.
const TIME_DEFAULT: Duration = Duration::from_secs(30);

/// How much of the caller's timeout is reserved for sending the answer, at most.
const MARGIN_MAX: Duration = Duration::from_millis(50);

/// How often unreadable addresses of end users are logged, at most.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// A caller and its timeout.
#[derive(Clone)]
pub struct Caller {
    /// The user that it says it is; `None` if it names only a namespace.
    pub credentials: Option<Credentials>,
    /// The other end of its connection.
    pub peer: Option<Peer>,
    /// Its namespace, password and address.
    pub who: api::Caller,
    /// How long the node may work on the call.
    pub time: Duration,
}

impl Caller {
    /// The caller of a request with these headers. `trusts` says which addresses need no login.
    pub fn of(headers: &HeaderMap, extensions: &Extensions, trusts: impl Fn(IpAddr) -> bool) -> Self {
        let text = |key: &str| headers.get(key).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let peer = extensions.get::<Peer>().cloned();
        let secret = headers.get(PASSWORD_METADATA).map(|value| value.as_bytes());
        let named =
            text(USER_METADATA).map(|user| Credentials::Password { user, secret: secret.unwrap_or_default().into() });
        let who = api::Caller {
            namespace: text(NAMESPACE_METADATA),
            password: secret.map(Into::into),
            address: text(CLIENT_ADDRESS_METADATA).and_then(|text| end_user_address(&text)),
            is_local: peer.as_ref().is_some_and(|peer| trusts(peer.address.ip())),
        };
        let time = timeout(headers).map_or(TIME_DEFAULT, time_to_work);
        let credentials = named.or_else(|| Credentials::of_header(&text(AUTHORIZATION.as_str())?));
        Self { credentials, peer, who, time }
    }

    /// The same caller with one of the calls that it makes on a stream.
    pub fn for_call(&self, timeout_ms: u32, end_user: &str) -> Self {
        let mut caller = self.clone();
        if !end_user.is_empty() {
            caller.who.address = end_user_address(end_user);
        }
        caller.time = match timeout_ms {
            0 => TIME_DEFAULT,
            _ => time_to_work(Duration::from_millis(timeout_ms.into())),
        };
        caller
    }
}

/// An unreadable address must not fail a login, so it is logged instead.
fn end_user_address(text: &str) -> Option<IpAddr> {
    static LAST_WARNING: Mutex<Option<Instant>> = Mutex::new(None);
    let error = match parse_address(text) {
        Ok(address) => return Some(address),
        Err(error) => error,
    };
    let mut last = LAST_WARNING.lock().unwrap_or_else(PoisonError::into_inner);
    if !text.trim().is_empty() && last.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
        *last = Some(Instant::now());
        tracing::warn!(%error, "ignoring `{CLIENT_ADDRESS_METADATA}`: new sessions are not routed by the user's location");
    }
    None
}

/// What a node may use of a caller's timeout.
fn time_to_work(timeout: Duration) -> Duration {
    timeout - (timeout / 10).min(MARGIN_MAX)
}

/// The caller's timeout. Source: "gRPC over HTTP2", Timeout: at most eight digits and a unit.
fn timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3_600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_read_as_grpc_writes_them() {
        for (text, read) in [
            ("250m", Some(Duration::from_millis(250))),
            ("99999999H", Some(Duration::from_secs(99_999_999 * 3_600))),
            ("5S", Some(Duration::from_secs(5))),
            ("S", None),
            ("", None),
            ("-1S", None),
            ("123456789S", None),
            ("5s", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", text.parse().expect("a value"));
            assert_eq!(timeout(&headers), read, "{text}");
        }
    }
}
