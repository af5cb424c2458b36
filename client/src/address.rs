//! Reads the addresses that an application gives. Pure functions, without IO.

use crate::Error;

/// The `host:port` of an address, which may be written as a URL. `has_tls` says whether the client speaks TLS.
///
/// # Errors
/// [`Error::Refused`] for what no node listens at, so that nobody waits for an answer from there.
pub(crate) fn parsed(text: &str, has_tls: bool) -> Result<String, Error> {
    let (scheme, rest) = text.trim().split_once("://").unwrap_or(("", text.trim()));
    let trouble = match scheme {
        "http" if has_tls => Some("a certificate is configured, so this client uses TLS: use https://"),
        "https" if !has_tls => Some("https requires the CA certificate of the nodes: set it with `Builder::authority`"),
        "" | "http" | "https" => None,
        "redis" | "rediss" => Some("this is a Redis URL, but the client needs a node's gRPC port"),
        _ => Some("expected `host:port`"),
    };
    if let Some(why) = trouble {
        return Err(refused(rest, why));
    }
    let address = rest.strip_suffix('/').unwrap_or(rest);
    let (host, port) =
        address.rsplit_once(':').ok_or_else(|| refused(rest, "the port is missing; add one, such as `:7400`"))?;
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    if host.is_empty() || port.parse::<u16>().is_err() || host.contains(['/', '?', '@', ' ']) {
        return Err(refused(rest, "expected `host:port`"));
    }
    if host.contains(':') && !is_bracketed {
        return Err(refused(rest, "put an IPv6 address in brackets, such as `[::1]:7400`"));
    }
    Ok(address.to_owned())
}

/// A URL may have a password before its `@`, which is left out.
fn refused(address: &str, why: &str) -> Error {
    let shown = address.rsplit('@').next().unwrap_or_default();
    Error::malformed(format!("invalid node address {shown:?}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_understood_or_refused_with_the_mend() {
        for (text, has_tls, address) in [
            ("10.0.0.1:7400", false, "10.0.0.1:7400"),
            ("http://localhost:7400/", false, "localhost:7400"),
            ("https://na.shop.example:7400", true, "na.shop.example:7400"),
            (" [::1]:7400", true, "[::1]:7400"),
        ] {
            assert_eq!(parsed(text, has_tls).as_deref(), Ok(address));
        }
        for (text, has_tls, mend) in [
            ("localhost", false, "port is missing"),
            ("localhost:grpc", false, "host:port"),
            (":7400", false, "host:port"),
            ("::1:7400", false, "brackets"),
            ("http://localhost:7400/path", false, "host:port"),
            ("http://localhost:7400", true, "https://"),
            ("https://localhost:7400", false, "authority"),
            ("redis://:secret@localhost:7401", false, "Redis"),
            ("ftp://localhost:7400", false, "host:port"),
        ] {
            let refusal = parsed(text, has_tls).expect_err(text).to_string();
            assert!(refusal.contains(mend) && !refusal.contains("secret"), "{refusal}");
        }
    }
}
