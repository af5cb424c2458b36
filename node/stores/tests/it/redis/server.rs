//! Real Redis servers in directories of their own; they end with their values.

use redis::{AsyncConnectionConfig, Client, aio::MultiplexedConnection};
use sojourn_stores::SessionStore;
use sojourn_test_kit::{PATIENCE, required, servers, until};
use std::{
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    sync::Arc,
};

pub struct Server {
    running: servers::Server,
    pub port: u16,
}

impl Server {
    /// Starts one; `None`, with a line that says so, where Redis is not installed and nobody insists.
    pub fn start(arguments: &[&str]) -> Option<Self> {
        required("redis-server")?;
        let running = servers::Server::start(|address, directory| servers::redis(address, directory, arguments));
        let running = running.expect("it starts");
        let port = running.address.port();
        until("it answers", || answers(port).unwrap_or(false));
        Some(Self { running, port })
    }

    /// Saves, ends and starts again with the same data.
    pub async fn restart(&mut self) {
        // The server hangs up instead of answering.
        let _: Result<(), _> = redis::cmd("SHUTDOWN").arg("SAVE").query_async(&mut self.client().await).await;
        until("it ends", || !self.running.is_running());
        self.running.start_again().expect("it starts");
        until("it answers", || answers(self.port).unwrap_or(false));
    }

    pub fn directory(&self) -> &Path {
        self.running.directory()
    }

    /// A plain connection, to see and do what other clients would.
    pub async fn client(&self) -> MultiplexedConnection {
        let client = Client::open(("127.0.0.1", self.port)).expect("an address");
        // By default half a second is enough, which it is not on a busy machine.
        let config =
            AsyncConnectionConfig::new().set_connection_timeout(Some(PATIENCE)).set_response_timeout(Some(PATIENCE));
        client.get_multiplexed_async_connection_with_config(&config).await.expect("it answers")
    }

    /// The store in it, by settings beside the URL.
    pub async fn store(&self, settings: &[(&str, &str)]) -> Arc<dyn SessionStore> {
        let url = format!("redis://127.0.0.1:{}", self.port);
        crate::store(&[&[("url", &*url)][..], settings].concat()).await
    }
}

/// Whether a server has read its data and answers.
fn answers(port: u16) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.write_all(b"PING\r\n")?;
    let mut answer = [0; 5];
    stream.read_exact(&mut answer)?;
    Ok(answer == *b"+PONG")
}
