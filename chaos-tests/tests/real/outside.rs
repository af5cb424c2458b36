//! A project outside of the checkout follows the first page of the client crate to a working login. It takes the crate from a git URL
//! as that page says, and from packages for the tests that `tower-sessions` has for its own store.

use crate::{app::required, beside};
use anyhow::{Context, ensure};
use sojourn_test_kit::{
    Child, Launch, Request,
    cluster::{Cluster, Spec},
    free_addresses, wait_until, workspace,
};
use std::{
    env, fs,
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The first page, and what it says that is other here.
const PAGE: &str = include_str!("../../../client/README.md");
const REPOSITORY: &str = "https://example.invalid/sojourn";
const NODE: &str = "127.0.0.1:7400";
const SHOP: &str = "127.0.0.1:3000";

/// The packages that the client consists of.
const PACKAGES: [&str; 3] = ["sojourn-core", "sojourn-proto", "sojourn-client"];

/// Runs the tests of `tower-sessions` with Sojourn as the store. `tests/common` is theirs.
const STORE_TESTS: &str = r#"
#[macro_use]
mod common;

mod sojourn {
    use sojourn_client::{Client, SojournStore};

    async fn app(max_age: Option<Duration>, domain: Option<String>) -> axum::Router {
        let node = std::env::var("NODE").expect("its address");
        let patient = Client::builder([node]).deadline(std::time::Duration::from_secs(60));
        let client = patient.connect().await.expect("connected");
        let sessions = tower_sessions::SessionManagerLayer::new(SojournStore::new(client)).with_secure(true);
        crate::common::build_app(sessions, max_age, domain)
    }

    route_tests!(app);
}
"#;

/// What those tests need.
const STORE_DEPENDENCIES: &str = r#"
[dependencies]
axum = "0.8"
axum-core = "0.5"
http = "1"
http-body-util = "0.1"
time = "0.3"
tokio = { version = "1", features = ["full"] }
tower = { version = "0.5", features = ["util"] }
tower-cookies = "0.11"
tower-sessions = { version = "0.15", default-features = false, features = ["axum-core"] }
"#;

/// Nobody uses this one. With it, both projects want the same features of what both depend on, which then is built once.
const SAME_BUILDS: &str = "futures-util = \"0.3\"\n";

const START_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "builds other projects: run by .ci/full"]
fn a_project_outside_follows_the_first_page_to_a_working_login() -> anyhow::Result<()> {
    let Some(git) = required("git") else { return Ok(()) };
    // What is built stays for the next run; the projects are nowhere near the workspace.
    let (kept, outside) = (workspace().join("target/outside"), tempfile::tempdir()?);
    fs::create_dir_all(&kept)?;
    let project = |name: &str| Project { directory: outside.path().join(name), target: kept.join("target") };
    // The page's code has the address of a node, and is built before there is one.
    let mut cluster = Cluster::prepare(&Spec { shards: 1, ..Spec::new("na", 1) })?;
    let (node, address) = (cluster.first().grpc, free_addresses(1)?[0]);

    let shop = project("shop");
    let url = format!("file://{}", repository(&git, &kept)?.display());
    let main = block("rust")?.replace(NODE, &node.to_string()).replace(SHOP, &address.to_string());
    shop.write("src/main.rs", &main)?;
    shop.manifest("shop", &(block("toml")?.replace(REPOSITORY, &url) + SAME_BUILDS))?;
    shop.cargo(&["build", "--quiet"], node)?;

    let (store, packages) = (project("store"), packages(&kept)?);
    store.write("src/lib.rs", "")?;
    store.write("tests/store.rs", STORE_TESTS)?;
    store.write("tests/common/mod.rs", &fs::read_to_string(theirs()?)?)?;
    let [core, proto, client] = packages.each_ref().map(|package| package.display());
    let own = format!("sojourn-client = {{ path = \"{client}\", features = [\"tower-sessions\"] }}\n");
    let patch = format!("[patch.crates-io]\nsojourn-core.path = \"{core}\"\nsojourn-proto.path = \"{proto}\"\n");
    store.manifest("store", &format!("{STORE_DEPENDENCIES}{own}{patch}"))?;
    let tests = ["test", "--quiet", "--test", "store"];
    store.cargo(&[&tests[..], &["--no-run"]].concat(), node)?;

    cluster.start_all()?;
    logs_in_and_out(&shop, address)?;
    let said = store.cargo(&tests, node)?;
    ensure!(said.contains("test result: ok") && !said.contains("running 0 tests"), "{said}");
    Ok(())
}

/// The workspace builds and tests the client with the versions that its manifest names; so these have to be what people get.
#[test]
#[ignore = "depends on the latest crates: run by .ci/full"]
fn the_client_fits_the_versions_that_cargo_add_takes_today() -> anyhow::Result<()> {
    let (outside, nowhere) = (tempfile::tempdir()?, SocketAddr::from(([127, 0, 0, 1], 0)));
    let project = Project { directory: outside.path().to_owned(), target: outside.path().join("target") };
    let client = format!(
        "path = {:?}, features = [\"actix-session\", \"axum\", \"tower-sessions\"]",
        workspace().join("client")
    );
    project.write("src/lib.rs", "")?;
    project.manifest("latest", &format!("[dependencies]\nsojourn-client = {{ {client} }}\n"))?;
    project.cargo(&["add", "--quiet", "actix-session", "axum", "tower-sessions"], nowhere)?;
    let tree = |package: &str| project.cargo(&["tree", "--prefix=none", "--depth=1", "--package", package], nowhere);
    let fitting = tree("sojourn-client")?;
    for (added, needed) in
        [("actix-session", "actix-session"), ("axum", "axum-core"), ("tower-sessions", "tower-sessions-core")]
    {
        let taken = tree(if added == needed { "latest" } else { added })?;
        let taken = taken.lines().find(|line| line.starts_with(&format!("{needed} v")));
        let taken = taken.with_context(|| format!("no {needed}"))?;
        ensure!(
            fitting.lines().any(|line| line == taken),
            "`cargo add {added}` brings {taken}, the client has\n{fitting}"
        );
    }
    Ok(())
}

/// The first block of the page in a language.
fn block(language: &str) -> anyhow::Result<String> {
    let after = PAGE.split_once(&format!("```{language}")).with_context(|| format!("no {language} on the page"))?.1;
    let (_attributes, text) = after.split_once('\n').context("an empty block")?;
    Ok(text.split_once("```").context("a block without an end")?.0.to_owned())
}

/// A visitor comes, logs in, which keeps the count of visits under another id, and logs out.
fn logs_in_and_out(project: &Project, address: SocketAddr) -> anyhow::Result<()> {
    let shop = Child::start(Launch::new("shop", project.target.join("debug/shop"), &project.directory))?;
    wait_until("the shop to listen", START_TIMEOUT, || TcpStream::connect(address).is_ok())
        .with_context(|| shop.tail())?;
    let mut cookie: Option<String> = None;
    let mut ask = |method: &str, path: &str| {
        let request = Request { method, cookie: cookie.as_deref(), timeout: START_TIMEOUT, ..Request::get(path) };
        let answer = request.ask(address).with_context(|| shop.tail())?;
        let new = answer.cookie.filter(|cookie| cookie.starts_with("session="));
        cookie = new.clone().or(cookie.take());
        anyhow::Ok((answer.body, new))
    };
    let (page, began) = ask("GET", "/")?;
    ensure!(page.contains("stranger") && page.contains("visit 1."), "{page}");
    let (_, logged_in) = ask("POST", "/login/ada")?;
    ensure!(logged_in.is_some() && logged_in != began, "a login gives a new id");
    let page = ask("GET", "/")?.0;
    ensure!(page.contains("ada") && page.contains("visit 2."), "{page}");
    ask("POST", "/logout")?;
    let page = ask("GET", "/")?.0;
    ensure!(page.contains("stranger") && page.contains("visit 1."), "{page}");
    Ok(())
}

/// A project of somebody who has only the crate.
struct Project {
    directory: PathBuf,
    target: PathBuf,
}

impl Project {
    fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let file = self.directory.join(name);
        fs::create_dir_all(file.parent().unwrap_or(&self.directory))?;
        Ok(fs::write(file, text)?)
    }

    /// Writes the manifest, and the versions that the workspace has: they are on this machine already.
    fn manifest(&self, name: &str, dependencies: &str) -> anyhow::Result<()> {
        let package = format!("[package]\nname = \"{name}\"\nversion = \"0.0.0\"\nedition = \"2024\"\n\n");
        self.write("Cargo.toml", &(package + dependencies))?;
        fs::copy(workspace().join("Cargo.lock"), self.directory.join("Cargo.lock")).map(drop).context("no Cargo.lock")
    }

    fn cargo(&self, arguments: &[&str], node: SocketAddr) -> anyhow::Result<String> {
        let mut command = cargo(&self.directory);
        command.args(arguments).env("CARGO_TARGET_DIR", &self.target).env("NODE", node.to_string());
        sojourn_test_kit::run(&mut command)
    }
}

fn cargo(directory: &Path) -> Command {
    let mut command = beside(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Nobody reads where in these builds something is.
    command.current_dir(directory).env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_INCREMENTAL", "0");
    command
}

/// A repository with the files of the workspace as they are, committed or not. The same files are the same commit.
fn repository(git: &Path, kept: &Path) -> anyhow::Result<PathBuf> {
    let repository = kept.join("sojourn.git");
    let run = |words: &str| {
        let mut command = Command::new(git);
        command.args(words.split(' ')).current_dir(workspace());
        command.env("GIT_DIR", &repository).env("GIT_WORK_TREE", workspace());
        for role in ["AUTHOR", "COMMITTER"] {
            let who = [("NAME", "test"), ("EMAIL", "test@example.invalid"), ("DATE", "2000-01-01T00:00:00Z")];
            command.envs(who.map(|(what, value)| (format!("GIT_{role}_{what}"), value)));
        }
        sojourn_test_kit::run(&mut command).map(|out| out.trim().to_owned())
    };
    run("init --quiet --initial-branch=main")?;
    run("add --all")?;
    let tree = run("write-tree")?;
    let commit = run(&format!("commit-tree {tree} -m files"))?;
    run(&format!("update-ref refs/heads/main {commit}"))?;
    Ok(repository)
}

/// Packages the crates as for a registry, and unpacks them: the directory of each.
fn packages(kept: &Path) -> anyhow::Result<[PathBuf; 3]> {
    let (made, version) = (kept.join("packages"), env!("CARGO_PKG_VERSION"));
    let mut command = cargo(&workspace());
    command.args(["package", "--quiet", "--offline", "--allow-dirty", "--no-verify", "--exclude-lockfile"]);
    command.arg("--target-dir").arg(&made).args(PACKAGES.map(|package| format!("--package={package}")));
    sojourn_test_kit::run(&mut command)?;
    for package in PACKAGES {
        // Cargo looks at times to see what to build, and all files in a package have the same.
        let mut unpack = Command::new("tar");
        unpack.current_dir(&made).args(["--extract", "--touch", "--file"]);
        unpack.arg(format!("package/{package}-{version}.crate"));
        sojourn_test_kit::run(&mut unpack)?;
    }
    Ok(PACKAGES.map(|package| made.join(format!("{package}-{version}"))))
}

/// The tests of `tower-sessions` for stores, which are in its package.
fn theirs() -> anyhow::Result<PathBuf> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cargo"))).context("no home of cargo")?;
    let registries = fs::read_dir(home.join("registry/src"))?.filter_map(Result::ok);
    let mut found = registries.map(|registry| registry.path().join("tower-sessions-0.15.0/tests/common/mod.rs"));
    found.find(|file| file.is_file()).context("tower-sessions 0.15.0 has no tests in this machine's registry")
}
