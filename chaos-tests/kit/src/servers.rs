//! Servers of others, each on a free port and in a directory of its own.

use crate::{Child, Launch, PATIENCE, free_addresses, installed, wait_until};
use anyhow::Context;
use rustix::process::{Signal, getuid};
use std::{
    fs,
    net::{SocketAddr, TcpStream},
    os::unix::fs::chown,
    path::Path,
};
use tempfile::TempDir;

/// Whom servers run as that refuse to run as root.
const NOBODY: u32 = 65_534;

const POSTGRES: &str = "postgres";

/// MongoDB's server, which `node/stores/tests/mongo-server.sh` installs.
pub const MONGODB: &str = "mongod";

/// A server; it ends with this value, and its data goes.
pub struct Server {
    /// Where it listens.
    pub address: SocketAddr,
    process: Child,
    directory: TempDir,
}

impl Server {
    /// Starts what `launch` makes of an address and a directory, and waits until it listens.
    ///
    /// # Errors
    /// It does not; the text has the end of its log.
    pub fn start(launch: impl FnOnce(SocketAddr, &Path) -> anyhow::Result<Launch>) -> anyhow::Result<Self> {
        let (address, directory) = (free_addresses(1)?[0], tempfile::tempdir()?);
        let process = Child::start(launch(address, directory.path())?)?;
        let mut server = Self { address, process, directory };
        server.start_again()?;
        Ok(server)
    }

    /// Starts it with its data if it has ended, and waits until it listens.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        let mut listens = || {
            // What a killed PostgreSQL leaves behind ends a moment later, and until then it does not start.
            if !self.process.is_running() {
                self.process = Child::start(self.process.launch().clone()).ok()?;
            }
            TcpStream::connect(self.address).ok()
        };
        wait_until("a server to listen", PATIENCE, || listens().is_some()).with_context(|| self.tail())
    }

    /// Ends it without a chance to tidy up.
    ///
    /// # Errors
    /// It could not be waited for.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if self.process.name() == POSTGRES && self.is_running() {
            // Its way to end at once, with all its processes and its shared memory. It recovers from its log, as after a crash.
            self.process.signal(Signal::QUIT)?;
            wait_until("PostgreSQL to end", PATIENCE, || !self.is_running())?;
        }
        Ok(self.process.kill()?)
    }

    /// Whether it still runs.
    pub fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    /// The last lines of its log.
    pub fn tail(&self) -> String {
        self.process.tail()
    }

    /// Its directory, in which tests may put files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ended = self.kill();
    }
}

/// Redis. The first of the arguments may be a file with its configuration.
///
/// # Errors
/// It is not installed.
pub fn redis(address: SocketAddr, directory: &Path, arguments: &[&str]) -> anyhow::Result<Launch> {
    let launch = Launch::new("redis", installed("redis-server")?, directory).arguments(arguments);
    Ok(launch.arguments(["--bind", "127.0.0.1", "--port", &address.port().to_string()]))
}

/// A standalone MongoDB. A kill loses its latest writes, unless the client's URL has `journal=true`.
///
/// # Errors
/// It is not installed.
pub fn mongodb(address: SocketAddr, directory: &Path) -> anyhow::Result<Launch> {
    Ok(Launch::new("mongodb", installed(MONGODB)?, directory)
        .arguments(["--bind_ip", "127.0.0.1", "--port", &address.port().to_string(), "--nounixsocket"])
        .arguments(["--wiredTigerCacheSizeGB", "0.25", "--dbpath"])
        .arguments([directory]))
}

/// PostgreSQL, in which the user `app` may do everything. If there is a password, it is in the file `password`.
///
/// # Errors
/// It is not installed, or cannot make its data.
pub fn postgres(address: SocketAddr, directory: &Path, password: Option<&str>) -> anyhow::Result<Launch> {
    let mut initdb = unprivileged("initdb", directory)?.arguments(["-D", "data", "-U", "app", "-E", "UTF8"]);
    if let Some(password) = password {
        fs::write(directory.join("password"), password)?;
        initdb = initdb.arguments(["-A", "scram-sha-256", "--pwfile", "password"]);
    }
    initdb.arguments(["--locale=C", "--no-sync"]).finish()?;
    let port = address.port().to_string();
    Ok(unprivileged(POSTGRES, directory)?.arguments(["-D", "data", "-p", &port, "-k"]).arguments([directory]))
}

/// PgBouncer in front of a [`postgres`] without a password. Each transaction gets any of `connections` server connections.
///
/// # Errors
/// It is not installed.
pub fn pgbouncer(
    address: SocketAddr,
    directory: &Path,
    postgres: SocketAddr,
    connections: usize,
) -> anyhow::Result<Launch> {
    let settings = format!(
        "[databases]\npostgres = host=127.0.0.1 port={} user=app\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
         unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = {connections}\nserver_round_robin = 1\n",
        postgres.port(),
        address.port()
    );
    fs::write(directory.join("pgbouncer.ini"), settings)?;
    Ok(unprivileged("pgbouncer", directory)?.arguments(["pgbouncer.ini"]))
}

/// MariaDB, in which the user `app` may do everything in the database `app`. The password is in the file `password`.
///
/// # Errors
/// It is not installed, or cannot make its data.
pub fn mariadb(address: SocketAddr, directory: &Path, password: &str) -> anyhow::Result<Launch> {
    let user = format!(
        "CREATE DATABASE app CHARACTER SET utf8mb4;\nCREATE USER app@'%' IDENTIFIED BY '{password}';\n\
         GRANT ALL ON *.* TO app@'%' WITH GRANT OPTION;\n"
    );
    fs::write(directory.join("user.sql"), user)?;
    fs::write(directory.join("password"), password)?;
    let at = |option: &str, name: &str| format!("--{option}={}", directory.join(name).display());
    // Its data need not survive the machine.
    let small = ["--innodb-log-file-size=4M", "--innodb-flush-method=nosync", "--debug-no-sync"];
    let launch = |name: &str| {
        anyhow::Ok(unprivileged(name, directory)?.arguments(["--no-defaults", &at("datadir", "data")]).arguments(small))
    };
    launch("mariadb-install-db")?.arguments(["--skip-test-db"]).finish()?;
    let port = format!("--port={}", address.port());
    Ok(launch("mariadbd")?.arguments(["--bind-address=127.0.0.1", "--skip-name-resolve"]).arguments([
        port,
        at("socket", "socket"),
        at("init-file", "user.sql"),
    ]))
}

/// A program that refuses to run as root. The directory is given to whom it runs as.
///
/// # Errors
/// It is not installed.
pub fn unprivileged(name: &str, directory: &Path) -> anyhow::Result<Launch> {
    let program = installed(name)?;
    if !getuid().is_root() {
        return Ok(Launch::new(name, program, directory));
    }
    chown(directory, Some(NOBODY), Some(NOBODY))?;
    Ok(Launch::new(name, "setpriv", directory)
        .arguments([format!("--reuid={NOBODY}"), format!("--regid={NOBODY}")])
        .arguments(["--clear-groups", "--pdeathsig=KILL", "--"])
        .arguments([program]))
}
