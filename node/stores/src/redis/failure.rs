//! What an error of Redis means to whoever moves sessions.

use crate::StoreError;
use redis::{ErrorKind, RedisError, ServerErrorKind};

/// Whether the connection is of no use after this: it is gone, or it leads to a server that has become a replica.
pub(super) fn is_of_connection(error: &RedisError) -> bool {
    error.is_unrecoverable_error() || error.is_io_error() || first_of(error).0 == "READONLY"
}

/// Translates an error. What the client library says of answers that it did not understand may hold parts of them, so that is
/// left out, as are the arguments that Redis repeats when it does not know a command.
pub(super) fn translate(error: &RedisError) -> StoreError {
    let (code, details) = first_of(error);
    let said = format!("{code} {}", details.split(", with args").next().unwrap_or_default());
    match code.as_str() {
        "" => of_client(error),
        "NOAUTH" => StoreError::Credentials("a password is required: set --password-file or --password-env".to_owned()),
        "WRONGPASS" => StoreError::Credentials(said),
        "NOPERM" => StoreError::Layout(format!("{said}; allow it with ACL SETUSER")),
        "LOADING" => StoreError::Away("it is still loading its data".to_owned()),
        "READONLY" => StoreError::Away(
            "it is a read-only replica: unless a failover is in progress, use the primary's address".to_owned(),
        ),
        "OOM" => StoreError::Away("it is out of memory and rejects writes: raise maxmemory".to_owned()),
        "MISCONF" => {
            StoreError::Away("it cannot write to its disk and rejects writes: see its log for the cause".to_owned())
        }
        "BUSY" | "CLUSTERDOWN" | "MASTERDOWN" | "NOREPLICAS" | "TRYAGAIN" => StoreError::Away(said),
        "MOVED" | "ASK" | "CROSSSLOT" => {
            StoreError::setting("url", "the server is a Redis Cluster node: use redis+cluster://")
        }
        _ => StoreError::Failed(said),
    }
}

/// The code and the text of what the server said first; empty if the error is not from the server.
fn first_of(error: &RedisError) -> (String, String) {
    let errors = error.clone().into_server_errors();
    errors.as_ref().and_then(|errors| errors.first()).map_or_else(Default::default, |(_, error)| {
        (error.code().to_owned(), error.details().unwrap_or_default().to_owned())
    })
}

fn of_client(error: &RedisError) -> StoreError {
    match error.kind() {
        ErrorKind::AuthenticationFailed => StoreError::Credentials(
            "wrong user or password: check the user in the URL, and the password in --password-file or --password-env"
                .to_owned(),
        ),
        ErrorKind::Io if error.to_string().contains("certificate") => {
            StoreError::setting("ca_file", format!("the server's certificate is not trusted: {error}"))
        }
        ErrorKind::Io | ErrorKind::ClusterConnectionNotFound => StoreError::Away(error.to_string()),
        ErrorKind::MasterNameNotFoundBySentinel => {
            StoreError::Away("Sentinel has no healthy primary with that name".to_owned())
        }
        ErrorKind::InvalidClientConfig => StoreError::setting("url", error.to_string()),
        ErrorKind::Parse => StoreError::setting("url", "the server does not speak the Redis protocol: check the port"),
        // The client library itself says so only when it chooses the database.
        ErrorKind::Server(ServerErrorKind::ResponseError) => StoreError::setting(
            "url",
            "the server rejected the database number: use one that exists, as in redis://host/0",
        ),
        kind => StoreError::Failed(format!("unexpected response ({kind:?})")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(line: &str) -> StoreError {
        let answer = redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).expect("an answer");
        translate(&answer.extract_error().expect_err("an error"))
    }

    #[test]
    fn errors_keep_ids_to_themselves() {
        let error = said("ERR unknown command 'PEXPIRETIME', with args beginning with: 'sess:secret' ");
        assert_eq!(error, StoreError::Failed("ERR unknown command 'PEXPIRETIME'".to_owned()));
    }

    #[test]
    fn a_wrong_address_is_told_by_its_part() {
        for (kind, part) in
            [(ErrorKind::Parse, "port"), (ErrorKind::Server(ServerErrorKind::ResponseError), "database")]
        {
            let error = translate(&RedisError::from((kind, "said by the client library")));
            assert!(matches!(&error, StoreError::Setting { reason, .. } if reason.contains(part)), "{error}");
        }
    }

    #[test]
    fn what_passes_is_told_from_what_does_not() {
        for line in [
            "LOADING Redis is loading the dataset in memory",
            "OOM command not allowed when used memory > 'maxmemory'.",
            "MISCONF Redis is configured to save RDB snapshots",
            "READONLY You can't write against a read only replica.",
        ] {
            assert!(said(line).is_passing(), "{line}");
        }
        assert!(matches!(said("NOAUTH Authentication required."), StoreError::Credentials(_)));
        assert!(matches!(said("NOPERM this user has no permissions"), StoreError::Layout(_)));
        assert!(matches!(said("MOVED 7 127.0.0.1:1"), StoreError::Setting { .. }));
    }
}
