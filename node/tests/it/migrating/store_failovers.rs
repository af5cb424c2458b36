//! The address of a SQL store leads to another server, which lacks the last writes.

use super::query;
use sojourn_test_kit::{
    cluster::in_process::Region,
    required, run, said,
    servers::{self, Server},
    tool, until,
};
use std::{
    io,
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    process::Command,
    sync::{Arc, Mutex},
    thread,
};

const PASSWORD: &str = "secret";

#[tokio::test]
async fn postgresql_is_given_what_went_to_its_former_primary() {
    let Some(_installed) = required("initdb") else { return };
    let start =
        || Server::start(|address, directory| Ok(servers::postgres(address, directory, None)?.arguments(["-F"])));
    let sql = |server: &Server, text: &str| {
        let url = format!("postgres://app@{}/postgres", server.address);
        run(Command::new(tool("psql").expect("installed")).args(["-XAtc", text, &url]))
    };
    let table = "CREATE TABLE session (sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp(6) NOT NULL); \
                 INSERT INTO session VALUES ('leaves', '{}', now() + interval '1 day')";
    let servers = [(); 2].map(|()| start().expect("it starts"));
    servers.iter().for_each(|server| until("the table is made", || sql(server, table).is_ok()));
    let ids = || sql(&servers[1], "SELECT sid FROM session ORDER BY sid");
    fail_over(&servers, |address| format!("postgres://app@{address}/postgres"), ids).await;
}

#[tokio::test]
#[ignore = "the gate has this scenario with PostgreSQL: run by .ci/full"]
async fn mariadb_is_given_what_went_to_its_former_primary() {
    let Some(_installed) = required("mariadbd") else { return };
    let sql = |server: &Server, text: &str| {
        let (port, password) = (format!("-P{}", server.address.port()), format!("-p{PASSWORD}"));
        run(Command::new("mariadb").args([
            "--no-defaults",
            "-h127.0.0.1",
            &port,
            "-uapp",
            &password,
            "-Ne",
            text,
            "app",
        ]))
    };
    let servers = [1, 2].map(|id| {
        let server = Server::start(|address, directory| servers::mariadb(address, directory, PASSWORD)).expect("it starts");
        let table = format!(
            "SET GLOBAL server_id = {id}; \
             CREATE TABLE sessions (session_id varchar(128) PRIMARY KEY, expires int unsigned NOT NULL, data mediumtext); \
             INSERT INTO sessions VALUES ('leaves', UNIX_TIMESTAMP() + 86400, '{{}}')"
        );
        until("the table is made", || sql(&server, &table).is_ok());
        server
    });
    let password = servers[0].directory().join("password");
    let ids = || sql(&servers[1], "SELECT session_id FROM sessions ORDER BY session_id");
    fail_over(&servers, |address| format!("mariadb://app@{address}/app --password-file {}", password.display()), ids)
        .await;
}

/// `ids` lists the sessions of the second server.
async fn fail_over(
    servers: &[Server; 2],
    url: impl Fn(SocketAddr) -> String,
    ids: impl Fn() -> anyhow::Result<String>,
) {
    let (region, proxy) = (Region::start_sharded(1).await, Proxy::to(servers[0].address));
    for line in [format!("migrate start default --url {}", url(proxy.address)), "migrate advance default".to_owned()] {
        let node = region.http(0).to_string();
        until(&line, || said(crate::sojourn().args(line.split(' ')).args(["--node", &node])).code == 0);
    }
    let write = |line: &str| until(line, || query::<()>(region.resp(0), line).is_ok());
    // Nodes ask twice a second which server they talk to.
    thread::sleep(std::time::Duration::from_secs(2));
    write("SET sess:before {} EX 3600");
    write("DEL sess:leaves");
    proxy.switch(servers[1].address);
    write("SET sess:after {} EX 3600");
    until("the new server has all writes", || ids().is_ok_and(|ids| ids.split_whitespace().eq(["after", "before"])));
}

/// The address of a primary, as a load balancer provides it.
struct Proxy {
    address: SocketAddr,
    /// The server, and the connections to it.
    state: Arc<Mutex<(SocketAddr, Vec<TcpStream>)>>,
}

impl Proxy {
    fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (address, state) = (listener.local_addr().expect("an address"), Arc::new(Mutex::new((server, Vec::new()))));
        let shared = state.clone();
        thread::spawn(move || -> io::Result<()> {
            loop {
                let (node, mut state) = (listener.accept()?.0, shared.lock().expect("no panic"));
                let server = TcpStream::connect(state.0)?;
                state.1.push(node.try_clone()?);
                for (mut from, mut to) in [(node.try_clone()?, server.try_clone()?), (server, node)] {
                    thread::spawn(move || io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Both)));
                }
            }
        });
        Self { address, state }
    }

    fn switch(&self, server: SocketAddr) {
        let (_, connections) = std::mem::replace(&mut *self.state.lock().expect("no panic"), (server, Vec::new()));
        connections.iter().for_each(|connection| drop(connection.shutdown(Shutdown::Both)));
    }
}
