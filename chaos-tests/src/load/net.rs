//! What everybody needs who asks over many connections from one thread.

use anyhow::Context;
use std::{io, net::SocketAddr};
use tokio::{
    net::TcpStream,
    runtime::{Builder, Runtime},
};

/// A runtime on the calling thread.
pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// A connection that sends at once what it is given.
pub(crate) async fn connect(address: SocketAddr) -> anyhow::Result<TcpStream> {
    let stream = TcpStream::connect(address).await.with_context(|| format!("cannot connect to {address}"))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
