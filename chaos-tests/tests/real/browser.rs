//! The example application of the Rust client in a real browser. `express` has that of Express.

use crate::app::{App, install_npm, required};
use anyhow::{Context, ensure};
use sojourn_test_kit::{
    Launch,
    cluster::{Region, Spec},
    run, workspace,
};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::SystemTime,
};

/// What clicks, and what the other test with a browser has of npm for that.
const SCRIPT: &str = "chaos-tests/tests/browser/shop.mjs";
const PACKAGES: [&str; 2] = ["node/tests/browser/package.json", "node/tests/browser/package-lock.json"];

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn people_use_the_axum_example() -> anyhow::Result<()> {
    let programs = ["node", "npm", "chromium"].map(required);
    let [Some(node), Some(npm), Some(chromium)] = programs else { return Ok(()) };

    // The other test with a browser has a folder of its own: it may install its packages at the same time.
    let clicks = Path::new(env!("CARGO_TARGET_TMPDIR")).join("browser-of-shop");
    fs::create_dir_all(&clicks)?;
    for file in PACKAGES.into_iter().chain([SCRIPT]) {
        let name = Path::new(file).file_name().unwrap_or_default();
        fs::copy(workspace().join(file), clicks.join(name)).with_context(|| format!("cannot copy {file}"))?;
    }
    install_npm(&npm, &clicks)?;

    let _cpu = sojourn_test_kit::budget::reserve_all();
    let region = Region::start(&Spec { nodes: 1, shards: 1, ..Spec::default() })?;
    let redis = region.nodes()[0].resp;
    let shop = Launch::new("axum", example()?, &clicks).arguments([region.nodes()[0].grpc.to_string()]);
    let shop = App::start(shop, redis)?;
    let mut people = Command::new(node);
    people.arg(clicks.join("shop.mjs")).env("CHROMIUM", chromium);
    people.env("SHOP", format!("http://{}", shop.address));
    run(&mut people).map(drop)
}

/// The example of the client crate. `cargo test --workspace` has built it; who tests this package alone may have an old one.
fn example() -> anyhow::Result<PathBuf> {
    let own = env::current_exe()?;
    let target = sojourn_test_kit::cluster::profile_directory(&own);
    let (program, source) = (target.join("examples/axum"), workspace().join("client/examples/axum.rs"));
    let changed = |file: &Path| fs::metadata(file).and_then(|file| file.modified()).unwrap_or(SystemTime::UNIX_EPOCH);
    ensure!(changed(&program) >= changed(&source), "build the example first: cargo build --workspace --examples");
    Ok(program)
}
