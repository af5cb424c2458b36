//! Finds programs, runs them and hears what they say.

use crate::skip;
use anyhow::{Context, ensure};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{self, Command, Output},
};

/// The directory of the profile in which cargo has built a program. It has tests in `build/PACKAGE/HASH/out`.
pub fn profile_directory(program: &Path) -> &Path {
    let build = program.ancestors().nth(4).filter(|it| it.ends_with("build"));
    build.unwrap_or(program).parent().unwrap_or(program)
}

/// The workspace that this crate was built from.
pub fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).map(Path::to_owned).unwrap_or_default()
}

/// Cargo in that workspace.
pub fn cargo() -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Cargo has set these for the running test. A build script watches them, so all that uses TLS would be built again.
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") || name == "OUT_DIR"
        }) {
            command.env_remove(name);
        }
    }
    command.current_dir(workspace());
    command
}

/// Has a `cargo build` make one program, and show its progress. Fails if it does not build.
pub fn build(program: &str, cargo: &mut Command) -> anyhow::Result<()> {
    let status = cargo.args(["--bin", program]).status().context("cannot run cargo")?;
    ensure!(status.success(), "`{program}` does not build ({status})");
    Ok(())
}

/// Another's program: from the folder that `SOJOURN_PEERS` names (default `target/peers`), from `PATH`, or from where Debian and
/// `node/stores/tests/mongo-server.sh` put servers.
pub fn tool(name: &str) -> Option<PathBuf> {
    let own = env::var_os("SOJOURN_PEERS").map_or_else(|| workspace().join("target/peers"), PathBuf::from);
    let path = env::var_os("PATH").unwrap_or_default();
    let postgres = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let servers = ["/usr/sbin".into(), "/usr/bin".into(), workspace().join("target/mongo-server/bin")];
    let places = std::iter::once(own).chain(env::split_paths(&path)).chain(servers);
    let places = places.chain(postgres.map(|version| version.path().join("bin")));
    places.map(|place| place.join(name)).find(|program| program.is_file())
}

/// The same, with an error that says where to get it.
pub fn installed(name: &str) -> anyhow::Result<PathBuf> {
    tool(name).with_context(|| format!("{name} is not installed; docs/internals/testing.md says what tests need"))
}

/// A program that `.ci/run` installs. Without it the test is [skipped](skip).
pub fn required(name: &str) -> Option<PathBuf> {
    let program = tool(name);
    if program.is_none() {
        skip(&format!("{name} is not installed"));
    }
    program
}

/// What a program said.
#[derive(Debug)]
pub struct Said {
    /// Its exit code; -1 if a signal ended it.
    pub code: i32,
    /// Its standard output.
    pub out: String,
    /// Its standard error.
    pub err: String,
}

impl From<Output> for Said {
    fn from(output: Output) -> Self {
        let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
        Self { code: output.status.code().unwrap_or(-1), out, err }
    }
}

impl Said {
    /// The output of a program that has to succeed.
    #[track_caller]
    pub fn done(self) -> String {
        assert_eq!(self.code, 0, "{}{}", self.out, self.err);
        self.out
    }

    /// It has to end with `code`, and with all these texts in its standard output.
    #[track_caller]
    pub fn prints(&self, code: i32, texts: &[&str]) {
        assert!(self.code == code && texts.iter().all(|text| self.out.contains(text)), "{texts:?}: {self:?}");
    }

    /// The same for its standard error.
    #[track_caller]
    pub fn reports(&self, code: i32, texts: &[&str]) {
        assert!(self.code == code && texts.iter().all(|text| self.err.contains(text)), "{texts:?}: {self:?}");
    }

    /// The same for either of them.
    #[track_caller]
    pub fn says(&self, code: i32, texts: &[&str]) {
        let has = |text: &&str| self.out.contains(text) || self.err.contains(text);
        assert!(self.code == code && texts.iter().all(has), "{texts:?}: {self:?}");
    }
}

/// Runs a program of a test to its end, whatever that is.
#[track_caller]
pub fn said(command: &mut Command) -> Said {
    command.output().expect("it runs").into()
}

/// Runs a program to its end; what it printed.
///
/// # Errors
/// It fails; the text has what it said.
pub fn run(command: &mut Command) -> anyhow::Result<String> {
    let Said { code, out, err } = command.output().with_context(|| format!("cannot run {command:?}"))?.into();
    ensure!(code == 0, "{command:?} ends with {code}:\n{out}{err}");
    Ok(out)
}

/// A process whose input and output a test attends to itself; killed when dropped.
pub struct Attended(pub process::Child);

impl Attended {
    /// Starts it.
    #[track_caller]
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().expect("it starts"))
    }
}

impl Drop for Attended {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}
