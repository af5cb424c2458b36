//! What the declaration of an operation expands to. The declarations are in [`crate::operations`].

pub mod action;
mod call;
mod signature;

pub use call::{Call, EncodedCall};
pub(crate) use signature::checked;

use crate::Node;
use action::Auditing;
use axum::{http::Method, routing::MethodRouter};
use sojourn_core::access::Role;

/// No authentication, and therefore no auditing.
pub const PUBLIC: Option<Role> = None;
pub const VIEWER: Option<Role> = Some(Role::Viewer);
pub const OPERATOR: Option<Role> = Some(Role::Operator);
pub const ADMIN: Option<Role> = Some(Role::Admin);

/// A response in plain text.
pub struct PlainText;
/// A response that is a web page.
pub struct Html;
/// A response that upgrades the connection to a WebSocket.
pub struct WebSocket;

/// An operation of the HTTP API.
pub struct Operation {
    /// Its HTTP method.
    pub method: Method,
    /// Its path, in which `{name}` stands for a namespace or a user.
    pub path: &'static str,
    /// The lowest role that may call it; `None` if it needs no authentication.
    pub role: Option<Role>,
    pub(crate) audit: Auditing,
    pub(crate) handler: fn() -> MethodRouter<Node>,
    #[cfg(test)]
    pub(crate) docs: crate::openapi::Docs,
}

/// Expands to the table `ALL`, and to one function per operation that builds its [`Call`].
macro_rules! declare {
    ($(#[doc = $about:literal] $tag:ident {$(
        $(#[doc = $doc:literal])+
        $name:ident($(path: $segment:ident $(,)?)? $(query: $query:ident $(,)?)? $(body: $body:ident)?)
            -> $response:ident $(| $status:literal)*
            = $method:ident $path:literal, $role:ident, $audit:expr, $handler:path $(, body_bytes_max: $limit:expr)?;
    )*})*) => {
        /// All operations.
        pub static ALL: &[Operation] = &[$($(Operation {
            method: axum::http::Method::$method,
            path: $path,
            role: $role,
            audit: $audit,
            handler: || {
                let handler = checked::<($($query,)?), ($($body,)?), $response, _, _>($handler);
                axum::routing::on(axum::routing::MethodFilter::$method, handler)
                    $(.layer(axum::extract::DefaultBodyLimit::max($limit)))?
            },
            #[cfg(test)]
            docs: crate::openapi::Docs {
                name: stringify!($name),
                tag: (stringify!($tag), $about),
                text: concat!($($doc),+),
                segment: stringify!($($segment)?),
                statuses: &[$($status),*],
                types: |types| types$(.query::<$query>())?$(.body::<$body>())?.response::<$response, _>(),
            },
        },)*)*];

        $($(
            $(#[doc = $doc])+
            pub fn $name($($segment: &str,)? $(query: &$query,)? $(body: &$body)?) -> Call<$response> {
                Call::new(axum::http::Method::$method, $path, $role.is_some())
                    $(.segment($segment))? $(.query::<$query>(query))? $(.body::<$body>(body))?
            }
        )*)*
    };
}
pub(crate) use declare;
