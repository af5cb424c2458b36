//! What the driver's errors mean. The server's own messages quote commands, and with them ids of sessions, so only their codes
//! are passed on.

use crate::StoreError;
use mongodb::{
    bson::Document,
    error::{Error, ErrorKind, WriteFailure},
};

/// An error in the terms of stores.
pub fn of(error: Error) -> StoreError {
    // The driver itself tries those once more.
    let may_pass = error.contains_label("RetryableWriteError");
    match *error.kind {
        ErrorKind::Authentication { message, .. } => StoreError::Credentials(message),
        ErrorKind::ServerSelection { message, .. }
        | ErrorKind::ConnectionPoolCleared { message, .. }
        | ErrorKind::DnsResolve { message, .. } => StoreError::Away(message),
        ErrorKind::Io(error) => StoreError::Away(error.to_string()),
        ErrorKind::InvalidArgument { message, .. } | ErrorKind::InvalidTlsConfig { message, .. } => {
            StoreError::Failed(message)
        }
        ErrorKind::Command(error) => refused(error.code, &error.code_name, may_pass),
        ErrorKind::Write(WriteFailure::WriteError(error)) => {
            refused(error.code, &error.code_name.unwrap_or_default(), may_pass)
        }
        ErrorKind::Write(WriteFailure::WriteConcernError(error)) => refused(error.code, &error.code_name, may_pass),
        _ => StoreError::Failed("the driver cannot parse the server's response".to_owned()),
    }
}

/// The failure in the reply to a write that was sent as a plain command, which the driver does not look for.
pub fn in_reply(reply: &Document) -> Option<StoreError> {
    let first = reply.get_array("writeErrors").ok().and_then(|errors| errors.first()?.as_document());
    let error = first.or_else(|| reply.get_document("writeConcernError").ok())?;
    Some(refused(error.get_i32("code").unwrap_or_default(), error.get_str("codeName").unwrap_or_default(), false))
}

/// An error of the server, by the codes that it publishes.
fn refused(code: i32, name: &str, may_pass: bool) -> StoreError {
    let said = format!("error {code} {name}").trim_end().to_owned();
    match code {
        11 | 18 => StoreError::Credentials(said),
        13 => StoreError::Layout(format!("{said}: grant the user the role readWrite on the database")),
        10334 | 17419 | 17420 => StoreError::Unfit(format!("{said}: documents are limited to 16 MiB")),
        // It shuts down, is no longer the primary, or took too long.
        6 | 7 | 50 | 64 | 89 | 91 | 189 | 262 | 9001 | 10107 | 11600 | 11602 | 13435 | 13436 => StoreError::Away(said),
        _ if may_pass => StoreError::Away(said),
        _ => StoreError::Failed(said),
    }
}
