//! The server from which sessions move, and how the application's own library would see them there.

use crate::{
    process::{Child, Launch, free_addresses, tool, wait_until, workspace},
    resp::Client,
};
use anyhow::{Context, ensure};
use clap::ValueEnum;
use rustix::process::{Signal, getuid};
use sojourn_stores::{Found, SessionStore, StoreSettings, StoredSession};
use std::{
    fs,
    io::Write,
    net::{SocketAddr, TcpStream},
    os::unix::{fs::chown, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

const READY_TIMEOUT: Duration = Duration::from_secs(180);

/// PostgreSQL refuses to run as root; it runs as `nobody` then.
const NOBODY: u32 = 65_534;

/// What connect-pg-simple asks people to create.
const TABLE: &str =
    "CREATE TABLE session (sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp(6) NOT NULL);\n";

/// Which store it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum StoreKind {
    /// Redis, as connect-redis uses it.
    #[default]
    Redis,
    /// PostgreSQL, as connect-pg-simple uses it.
    Postgres,
    /// A server that speaks MongoDB's protocol, as connect-mongo uses it.
    Mongodb,
}

/// A server that a kill costs nothing of what it has acknowledged.
pub struct OldStore {
    kind: StoreKind,
    address: SocketAddr,
    launch: Launch,
    process: Option<Child>,
    runtime: Runtime,
    /// What the application's library would do with it.
    store: Arc<dyn SessionStore>,
    data: TempDir,
}

impl OldStore {
    /// Starts it on a free port.
    ///
    /// # Errors
    /// It is not installed or does not start.
    pub fn start(kind: StoreKind) -> anyhow::Result<Self> {
        let (address, data) = (free_addresses(1)?[0], tempfile::tempdir()?);
        let launch = match kind {
            StoreKind::Redis => redis(address, data.path())?,
            StoreKind::Postgres => postgres(address, data.path())?,
            StoreKind::Mongodb => mongodb(address, data.path())?,
        };
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let settings = [("url", url(kind, address)), ("timeout", "60s".to_owned())];
        let settings = StoreSettings::new(settings.map(|(name, value)| (name.to_owned(), value)).into())?;
        let store = runtime.block_on(sojourn_stores::open(&settings))?;
        let mut old = Self { kind, address, launch, process: None, runtime, store, data };
        old.start_again()?;
        Ok(old)
    }

    /// Starts it after it was killed.
    ///
    /// # Errors
    /// It does not start.
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        let mut process = Child::start(self.launch.clone())?;
        let mut answers = || {
            if !process.is_running() {
                // What a killed PostgreSQL leaves behind ends a moment later, and until then it does not start.
                process = Child::start(self.launch.clone()).ok()?;
            }
            TcpStream::connect(self.address).ok()?;
            self.runtime.block_on(self.store.count()).ok()
        };
        wait_until("the old store to answer", READY_TIMEOUT, || answers().is_some()).with_context(|| process.tail())?;
        self.process = Some(process);
        Ok(())
    }

    /// Ends it without a chance to tidy up.
    ///
    /// # Errors
    /// It could not be waited for.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let mut process = self.process.take().context("the old store is down already")?;
        if self.kind == StoreKind::Postgres {
            // Its way to end at once, with all its processes: it recovers from its log afterwards, as after a crash.
            process.signal(Signal::QUIT)?;
            wait_until("PostgreSQL to end", READY_TIMEOUT, || !process.is_running())?;
        }
        Ok(process.kill()?)
    }

    /// Puts a session there, as the application did before anything moved.
    ///
    /// # Errors
    /// The store does not take it.
    pub fn add(&self, id: &str, text: &str, lifetime: Duration) -> anyhow::Result<()> {
        let deadline = (SystemTime::now() + lifetime).duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
        let session = StoredSession::value(text.as_bytes().to_vec(), Some(deadline));
        Ok(self.runtime.block_on(self.store.set(id.as_bytes(), &session))?)
    }

    /// A connection to a Redis.
    ///
    /// # Errors
    /// It does not answer.
    pub fn connect(&self) -> anyhow::Result<Client> {
        Client::connect(self.address, READY_TIMEOUT)
    }

    /// Runs statements at a PostgreSQL, as a connection with the server's own settings does.
    ///
    /// # Errors
    /// One fails.
    pub fn sql(&self, statements: &str) -> anyhow::Result<()> {
        let psql = tool("psql").context("psql is not installed")?;
        let output = Command::new(psql).args(["-X", "-c", statements, &self.url()]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Starts a PgBouncer before a PostgreSQL, which gives each transaction any of two connections. Returns its URL, too.
    ///
    /// # Errors
    /// It is not installed or does not start.
    pub fn pooler(&self) -> anyhow::Result<(Child, String)> {
        let (address, directory) = (free_addresses(1)?[0], self.data.path());
        let settings = format!(
            "[databases]\npostgres = host=127.0.0.1 port={} user=app\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
             unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 2\nserver_round_robin = 1\n",
            self.address.port(),
            address.port()
        );
        fs::write(directory.join("pgbouncer.ini"), settings)?;
        let program = tool("pgbouncer").context("pgbouncer is not installed")?;
        let pooler = Child::start(unprivileged("pooler", &program, directory).arguments(["pgbouncer.ini"]))?;
        wait_until("PgBouncer to listen", READY_TIMEOUT, || TcpStream::connect(address).is_ok())
            .with_context(|| pooler.tail())?;
        Ok((pooler, url(self.kind, address)))
    }

    /// Its URL.
    pub fn url(&self) -> String {
        url(self.kind, self.address)
    }

    /// The text of a session, as the application's library reads it.
    ///
    /// # Errors
    /// The store does not answer, or has something else there.
    pub fn session(&self, id: &str) -> anyhow::Result<Option<String>> {
        let found = self.runtime.block_on(self.store.get(&[id.as_bytes().into()]))?;
        match found.into_iter().next() {
            Some(Found::Session(session)) => {
                let value = session.as_value().context("a session that is not one value")?;
                Ok(Some(String::from_utf8(value.to_vec())?))
            }
            Some(Found::Nothing) => Ok(None),
            other => anyhow::bail!("the old store has {other:?}"),
        }
    }
}

fn url(kind: StoreKind, address: SocketAddr) -> String {
    match kind {
        StoreKind::Redis => format!("redis://{address}"),
        StoreKind::Postgres => format!("postgres://app@{address}/postgres"),
        StoreKind::Mongodb => format!("mongodb://{address}/app?directConnection=true"),
    }
}

fn redis(address: SocketAddr, directory: &Path) -> anyhow::Result<Launch> {
    let program = tool("redis-server").context("redis-server is not installed")?;
    Ok(Launch::new("old-store", program, directory)
        .arguments(["--port", &address.port().to_string(), "--bind", "127.0.0.1", "--save", ""])
        .arguments(["--appendonly", "yes", "--appendfsync", "always"]))
}

fn mongodb(address: SocketAddr, directory: &Path) -> anyhow::Result<Launch> {
    let program = workspace().join("target/mongo-server/bin/secantusd-py");
    ensure!(program.exists(), "no server for MongoDB's protocol: node/stores/tests/mongo-server.sh brings one");
    Ok(Launch::new("old-store", program, directory)
        .arguments(["--host", "127.0.0.1", "--port", &address.port().to_string()])
        .arguments(["--cache-size", "128M", "--sync-on-commit", "--storage-path"])
        .arguments([directory.join("data")]))
}

fn postgres(address: SocketAddr, directory: &Path) -> anyhow::Result<Launch> {
    let programs = postgres_programs().context("PostgreSQL is not installed")?;
    let (initdb, postgres) = (programs.join("initdb"), programs.join("postgres"));
    let is_root = getuid().is_root();
    if is_root {
        chown(directory, Some(NOBODY), Some(NOBODY))?;
    }
    let data = directory.join("data");
    let run = |program: &Path, arguments: &[&str], input: &str| -> anyhow::Result<()> {
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        let mut child = command.spawn()?;
        child.stdin.take().context("no input")?.write_all(input.as_bytes())?;
        ensure!(child.wait()?.success(), "{} failed", program.display());
        Ok(())
    };
    let data_text = data.to_str().context("a path that is no text")?;
    run(&initdb, &["-D", data_text, "-U", "app", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"], "")?;
    run(&postgres, &["--single", "-D", data_text, "postgres"], TABLE)?;
    let settings = [format!("port={}", address.port()), format!("unix_socket_directories={}", directory.display())];
    let settings = settings.iter().flat_map(|setting| ["-c", setting]);
    Ok(unprivileged("old-store", &postgres, directory).arguments(["-D", data_text]).arguments(settings))
}

/// A program that refuses to run as root.
fn unprivileged(name: &str, program: &Path, directory: &Path) -> Launch {
    if !getuid().is_root() {
        return Launch::new(name, program, directory);
    }
    Launch::new(name, "setpriv", directory)
        .arguments(["--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=KILL", "--"])
        .arguments([program])
}

/// Debian keeps them out of the path.
fn postgres_programs() -> Option<PathBuf> {
    let versions =
        fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten().map(|entry| entry.path().join("bin"));
    tool("initdb").and_then(|program| program.parent().map(Path::to_owned)).into_iter().chain(versions).next()
}
