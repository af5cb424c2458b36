//! The usual Redis clients connect by `rediss://` as a user, with their defaults.
//!
//! Those of Java are missing: Debian has no package of Jedis or Lettuce.

use crate::app::{copy_from, install_npm, install_pip, required};
use anyhow::ensure;
use sojourn_chaos_tests::process::{PASSWORD, RegionOptions, SecuredRegion, USER, run};
use std::process::Command;

/// How long a client may take to connect, write and read.
const TIMEOUT_S: &str = "180";

#[test]
fn the_usual_libraries_connect_over_tls_as_a_user() -> anyhow::Result<()> {
    let programs = (required("node"), required("npm"), required("python3"), required("php"));
    let (Some(node), Some(npm), Some(python), Some(php)) = programs else { return Ok(()) };
    let directory = copy_from("chaos-tests/tests/real", "libraries")?;
    install_npm(&npm, &directory)?;
    let python = install_pip(&python, &directory)?;

    let _alone = crate::alone();
    let secured = SecuredRegion::start(&RegionOptions { nodes: 1, ..RegionOptions::default() })?;
    let port = secured.region.nodes()[0].resp.port();
    let authority = secured.authority();
    let trusted = format!("openssl.cafile={}", authority.display());

    let clients: [(_, &[&str]); 4] = [
        (&node, &["node-redis.js"]),
        (&node, &["ioredis.js"]),
        (&python, &["redis-py.py"]),
        (&php, &["-d", &trusted, "phpredis.php"]),
    ];
    for (program, arguments) in clients {
        let mut client = Command::new("timeout");
        client.arg(TIMEOUT_S).arg(program).args(arguments).current_dir(&directory);
        client.env("REDIS_URL", format!("rediss://{USER}:{PASSWORD}@localhost:{port}"));
        // How each of them is told of an authority that the system does not know.
        let said = run(client.env("NODE_EXTRA_CA_CERTS", &authority).env("SSL_CERT_FILE", &authority))?;
        ensure!(said.trim() == "apples", "{arguments:?} says {said}");
    }
    Ok(())
}
