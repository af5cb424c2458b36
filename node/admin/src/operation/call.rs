//! The client's side of an operation: a request, typed by its response.

use axum::{body::Bytes, http::Method};
use serde::Serialize;
use std::{io, marker::PhantomData};

/// A request whose response is a `T`. The functions in [`crate::operations`] build them.
#[must_use]
pub struct Call<T>(io::Result<EncodedCall>, PhantomData<fn() -> T>);

/// A request that is ready to send.
pub struct EncodedCall {
    /// The HTTP method.
    pub method: Method,
    /// The path and query.
    pub target: String,
    /// The JSON body.
    pub body: Option<Bytes>,
    /// Whether to send credentials.
    pub is_authenticated: bool,
}

impl<T> Call<T> {
    /// The request to send.
    ///
    /// # Errors
    /// An argument cannot be encoded.
    pub fn encoded(self) -> io::Result<EncodedCall> {
        self.0
    }

    /// Decodes the response as another type, such as the subset that all releases send.
    pub fn decoded_as<U>(self) -> Call<U> {
        Call(self.0, PhantomData)
    }

    pub(crate) fn new(method: Method, path: &str, is_authenticated: bool) -> Self {
        Self(Ok(EncodedCall { method, target: path.to_owned(), body: None, is_authenticated }), PhantomData)
    }

    pub(crate) fn segment(self, name: &str) -> Self {
        let escape = |byte: u8| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' => char::from(byte).to_string(),
            _ => format!("%{byte:02X}"),
        };
        self.and_then(|call| {
            let target = call.target.replace("{name}", &name.bytes().map(escape).collect::<String>());
            Ok(EncodedCall { target, ..call })
        })
    }

    pub(crate) fn query<Q: Serialize>(self, query: &Q) -> Self {
        let query = serde_urlencoded::to_string(query).map_err(io::Error::other);
        self.and_then(|call| Ok(EncodedCall { target: format!("{}?{}", call.target, query?), ..call }))
    }

    pub(crate) fn body<B: Serialize>(self, body: &B) -> Self {
        self.and_then(|call| Ok(EncodedCall { body: Some(serde_json::to_vec(body)?.into()), ..call }))
    }

    fn and_then(self, change: impl FnOnce(EncodedCall) -> io::Result<EncodedCall>) -> Self {
        Self(self.0.and_then(change), PhantomData)
    }
}

#[cfg(test)]
mod tests {
    use crate::{api::audit::AuditQuery, operations};

    #[test]
    fn an_odd_name_stays_one_path_segment() {
        let target = |name| operations::get_namespace(name).encoded().map(|call| call.target);
        assert_eq!(target("shop-1").unwrap(), "/v1/namespaces/shop-1");
        assert_eq!(target("../x?y").unwrap(), "/v1/namespaces/%2E%2E%2Fx%3Fy");
        assert_eq!(target("..").unwrap(), "/v1/namespaces/%2E%2E");
    }

    #[test]
    fn query_values_are_escaped() {
        let query = AuditQuery { after: Some(7), who: Some("amy & bob/ü".to_owned()), ..AuditQuery::default() };
        let call = operations::list_audit_log(&query).encoded().unwrap();
        assert_eq!(call.target, "/v1/audit?after=7&who=amy+%26+bob%2F%C3%BC");
    }
}
