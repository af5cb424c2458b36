//! Checks at compile time that a handler uses the types that its operation declares.
//!
//! `Q` and `B` are the query and the body, as `(T,)` or `()` for none. `R` is the response.

use super::{Html, PlainText, WebSocket};
use crate::{Node, admin::Body};
use axum::{
    Extension, Json,
    extract::{ConnectInfo, Path, Query, WebSocketUpgrade},
    http::HeaderMap,
};

pub fn checked<Q, B, R, Arguments, H: Handles<Q, B, R, Arguments>>(handler: H) -> H {
    handler
}

pub trait Handles<Q, B, R, Arguments> {}

macro_rules! arities {
    ($(($($argument:ident),*))*) => {$(
        impl<Q, B, R, H, F, $($argument: Input<Q, B>),*> Handles<Q, B, R, ($($argument,)*)> for H
        where H: Fn($($argument),*) -> F, F: Future<Output: Output<R>> {}
    )*};
}
arities! { () (A1) (A1, A2) (A1, A2, A3) (A1, A2, A3, A4) }

#[diagnostic::on_unimplemented(message = "the handler takes `{Self}`, which its operation does not declare")]
pub trait Input<Q, B> {}
impl<Q, B> Input<(Q,), B> for Query<Q> {}
impl<Q, B> Input<Q, (B,)> for Body<B> {}
impl<Q, B> Input<Q, B> for Node {}
impl<Q, B> Input<Q, B> for HeaderMap {}
impl<Q, B> Input<Q, B> for Path<String> {}
impl<Q, B> Input<Q, B> for WebSocketUpgrade {}
impl<Q, B, T> Input<Q, B> for Extension<T> {}
impl<Q, B, T> Input<Q, B> for ConnectInfo<T> {}
impl<Q, B, T: Input<Q, B>, E> Input<Q, B> for Result<T, E> {}

#[diagnostic::on_unimplemented(message = "the handler returns `{Self}`, but its operation declares `{R}`")]
pub trait Output<R> {}
impl<R: serde::Serialize> Output<R> for Json<R> {}
impl<R: serde::Serialize, Headers> Output<R> for (Headers, Json<R>) {}
impl<R: serde::Serialize, T: Output<R>, E> Output<R> for Result<T, E> {}
impl<T> Output<PlainText> for T {}
impl<T> Output<Html> for T {}
impl<T> Output<WebSocket> for T {}
