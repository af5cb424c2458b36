//! The applications of `deploy/examples`: their packages, their processes, and what they want Sojourn to know.

use anyhow::Context;
use parking_lot::Mutex;
use sojourn_test_kit::{
    Child, Launch, client::admin::set_settings, cluster::Region, free_addresses, installed, run, wait_until, workspace,
};
use std::{
    ffi::OsStr,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// How long an application may take to listen.
const START_TIMEOUT: Duration = Duration::from_secs(180);

/// Held by whoever copies files or installs packages: several may want the same example at the same time.
static INSTALLING: Mutex<()> = Mutex::new(());

/// What developers install beside an example is not what it wants to have.
const INSTALLED: [&str; 3] = ["node_modules", "venv", "__pycache__"];

/// A copy below `target` of a directory of the workspace, where its packages may be put.
///
/// # Errors
/// There is no such directory.
pub fn copy_of(directory: &str) -> anyhow::Result<PathBuf> {
    let (from, _turn) = (workspace().join(directory), INSTALLING.lock());
    let to = workspace().join("target/examples").join(from.file_name().unwrap_or_default());
    copy(&from, &to).map(|()| to)
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
        let entry = entry?;
        let (name, kind) = (entry.file_name(), entry.file_type()?);
        if kind.is_file() {
            // An application that runs may be reading what is there already.
            if fs::read(to.join(&name)).ok() != Some(fs::read(entry.path())?) {
                fs::copy(entry.path(), to.join(name))?;
            }
        } else if kind.is_dir() && !INSTALLED.iter().any(|theirs| name == *theirs) {
            copy(&entry.path(), &to.join(name))?;
        }
    }
    Ok(())
}

/// Installs the packages of a project of Node.js. Fails if they cannot be had.
pub fn install_npm(npm: &Path, directory: &Path) -> anyhow::Result<()> {
    install(directory, "package-lock.json", &[(npm.as_os_str(), &["ci", "--no-audit", "--no-fund"])])
}

/// The same for one of Python. Returns the interpreter that has them.
pub fn install_pip(python: &Path, directory: &Path) -> anyhow::Result<PathBuf> {
    let pip = directory.join("venv/bin/pip");
    let steps: [(_, &[&str]); 2] = [
        (python.as_os_str(), &["-m", "venv", "venv"]),
        (pip.as_os_str(), &["install", "--quiet", "-r", "requirements.txt"]),
    ];
    install(directory, "requirements.txt", &steps)?;
    Ok(directory.join("venv/bin/python"))
}

/// Runs programs, unless they have run for the same `locked` file before.
fn install(directory: &Path, locked: &str, steps: &[(&OsStr, &[&str])]) -> anyhow::Result<()> {
    let _turn = INSTALLING.lock();
    let wanted = fs::read(directory.join(locked))?;
    let stamp = directory.join(format!("{locked}.installed"));
    if fs::read(&stamp).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    for (program, arguments) in steps {
        run(Command::new(program).args(*arguments).current_dir(directory))?;
    }
    Ok(fs::write(stamp, wanted)?)
}

/// Starts an application, which learns from `PORT` where to listen and shows that address when it does.
///
/// # Errors
/// It does not; the text has the end of its log.
pub fn start(launch: Launch) -> anyhow::Result<(SocketAddr, Child)> {
    let address = free_addresses(1)?[0];
    let process = Child::start(launch.variable("PORT", address.port().to_string()))?;
    // Its log may have an earlier start, too.
    let shown = format!("http://{address}");
    wait_until("the application to listen", START_TIMEOUT, || process.tail().contains(&shown))
        .with_context(|| process.tail())?;
    Ok((address, process))
}

/// The shop of `deploy/examples/express`, with its packages.
pub struct Shop {
    /// Node.js.
    pub node: PathBuf,
    /// Where it is.
    pub directory: PathBuf,
}

impl Shop {
    /// Installs it.
    ///
    /// # Errors
    /// Node.js or npm is missing, or the packages cannot be had.
    pub fn install() -> anyhow::Result<Self> {
        let (node, npm, directory) = (installed("node")?, installed("npm")?, copy_of("deploy/examples/express")?);
        install_npm(&npm, &directory)?;
        Ok(Self { node, directory })
    }

    /// How to start it; its log has this name.
    pub fn launch(&self, name: impl Into<String>) -> Launch {
        Launch::new(name, &self.node, &self.directory).arguments(["server.js"])
    }

    /// One of its scripts.
    pub fn script(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.node);
        command.args(arguments).current_dir(&self.directory);
        command
    }
}

/// Tells a region whose the shop's sessions are, as the shop's README says, and waits until all nodes know.
///
/// # Errors
/// It refuses, or does not agree in time.
pub fn name_users(region: &Region) -> anyhow::Result<()> {
    set_settings(region.nodes(), &[("fields", "json"), ("user_path", "user"), ("after_destroy", "refuse")])
}
