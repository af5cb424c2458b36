//! Reads the addresses that an application gives. Pure functions, without IO.

use crate::Error;

/// The `host:port` of an address, which may be written as a URL. `has_tls` says whether the client speaks TLS.
///
/// # Errors
/// [`Error::Refused`] for what no node listens at, so that nobody waits for an answer from there.
pub(crate) fn parsed(text: &str, has_tls: bool) -> Result<String, Error> {
    let (scheme, rest) = text.trim().split_once("://").unwrap_or(("", text.trim()));
    let trouble = match scheme {
        "http" if has_tls => Some("this client speaks TLS with nodes, because it has a certificate: write https://"),
        "https" if !has_tls => Some("https needs the authority of the nodes' certificates: `Builder::authority`"),
        "" | "http" | "https" => None,
        "redis" | "rediss" => Some("that is for Redis clients; this one needs a node's port for gRPC"),
        _ => Some("write `host:port`"),
    };
    if let Some(why) = trouble {
        return Err(refused(rest, why));
    }
    let address = rest.strip_suffix('/').unwrap_or(rest);
    let (host, port) = address.rsplit_once(':').ok_or_else(|| refused(rest, "it has no port, such as `:7400`"))?;
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    if host.is_empty() || port.parse::<u16>().is_err() || host.contains(['/', '?', '@', ' ']) {
        return Err(refused(rest, "write `host:port`"));
    }
    if host.contains(':') && !is_bracketed {
        return Err(refused(rest, "write an IPv6 address in brackets, such as `[::1]:7400`"));
    }
    Ok(address.to_owned())
}

/// A URL may have a password before its `@`, which is left out.
fn refused(address: &str, why: &str) -> Error {
    let shown = address.rsplit('@').next().unwrap_or_default();
    Error::malformed(format!("{shown:?} is no address of a node: {why}"))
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
            ("localhost", false, "no port"),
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
