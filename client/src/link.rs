//! What carries the calls to one address.

use futures_util::{FutureExt, future::BoxFuture};
use std::{
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    body::Body,
    codegen::{Service, http},
    transport::{Channel, Error},
};

#[derive(Clone)]
pub(crate) enum Link {
    Node(Channel),
    Memory(Arc<dyn Fn(http::Request<Body>) -> BoxFuture<'static, http::Response<Body>> + Send + Sync>),
}

impl Service<http::Request<Body>> for Link {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        match self {
            Self::Node(channel) => channel.poll_ready(context),
            Self::Memory(_) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self {
            Self::Node(channel) => channel.call(request).boxed(),
            Self::Memory(serve) => serve(request).map(Ok).boxed(),
        }
    }
}
