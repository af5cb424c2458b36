//! What `deploy` makes, installed and run: the scripts in `deploy/tests`, which can also be called by hand.

use sojourn_test_kit::{Said, said, skip};
use std::{path::Path, process::Command};

/// The packages, the image, the Helm chart, and three regions by the page on deploying.
const SCRIPTS: [&str; 6] =
    ["packages.sh", "container.sh", "kubernetes.sh", "kubernetes-api.sh", "kubernetes-hooks.sh", "three-regions.sh"];

/// The exit code of a script that misses something on this machine.
const SKIPPED: i32 = 77;

/// Each script starts several nodes or machines, so they take turns. In one test they do not keep others from running meanwhile.
#[test]
#[ignore = "installs packages in containers: run by .ci/full"]
fn what_is_packed_is_installed_and_runs() {
    SCRIPTS.into_iter().for_each(passes);
}

fn passes(script: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/tests").join(script);
    match said(Command::new(path).env("SOJOURN_BIN", crate::program())) {
        Said { code: SKIPPED, out, err } => skip(&format!("{script} {out}{err}")),
        Said { code, out, err } => assert_eq!(code, 0, "{script} says:\n{out}{err}"),
    }
}
