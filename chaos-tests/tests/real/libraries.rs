//! The usual Redis clients work with their defaults: by `rediss://` as a user, and as clients of a cluster.
//!
//! Those of Java are missing: Debian has no package of Jedis or Lettuce.

use crate::{
    app::{copy_of, install_npm, install_pip, required},
    limited,
};
use anyhow::{Context, bail, ensure};
use sojourn_test_kit::{
    client::resp::text,
    cluster::{PASSWORD, Region, SecuredRegion, Spec, USER},
    run,
};
use std::{path::PathBuf, thread::sleep, time::Duration};

/// The directory of the clients, and Node.js, Python and PHP with their packages. None if one of them is missing.
fn install() -> anyhow::Result<Option<[PathBuf; 4]>> {
    let [Some(node), Some(npm), Some(python), Some(php)] = ["node", "npm", "python3", "php"].map(required) else {
        return Ok(None);
    };
    let directory = copy_of("chaos-tests/tests/real/libraries")?;
    install_npm(&npm, &directory)?;
    let python = install_pip(&python, &directory)?;
    Ok(Some([directory, node, python, php]))
}

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn the_usual_libraries_connect_over_tls_as_a_user() -> anyhow::Result<()> {
    let Some([directory, node, python, php]) = install()? else { return Ok(()) };

    let _cpu = sojourn_test_kit::budget::reserve_all();
    let secured = SecuredRegion::start(&Spec { nodes: 1, ..Spec::default() })?;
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
        let mut client = limited(program);
        client.args(arguments).current_dir(&directory);
        client.env("REDIS_URL", format!("rediss://{USER}:{PASSWORD}@localhost:{port}"));
        // How each of them is told of an authority that the system does not know.
        let said = run(client.env("NODE_EXTRA_CA_CERTS", &authority).env("SSL_CERT_FILE", &authority))?;
        ensure!(said.trim() == "apples", "{arguments:?} says {said}");
    }
    Ok(())
}

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn clients_of_a_cluster_ask_the_leaders_themselves() -> anyhow::Result<()> {
    const KEYS: u64 = 500;
    let Some([directory, node, python, php]) = install()? else { return Ok(()) };

    let _cpu = sojourn_test_kit::budget::reserve_all();
    let settings = vec![("resp.cluster", "true".to_owned()), ("region.spread", "4".to_owned())];
    let region = Region::start(&Spec { settings, ..Spec::default() })?;
    let ask_all = || region.nodes().iter().try_for_each(|node| node.connect().map(|mut one| drop(one.say("GET a"))));
    ensure!(redirections_of(&region, ask_all)? == 2, "nodes that do not lead send clients on");

    let clients: [(_, &[&str]); 4] = [
        (&node, &["cluster.js", "node-redis"]),
        (&node, &["cluster.js", "ioredis"]),
        (&python, &["cluster.py"]),
        (&php, &["cluster.php"]),
    ];
    for (program, arguments) in clients {
        let redirected = redirections_of(&region, || {
            let mut client = limited(program);
            client.args(arguments).current_dir(&directory);
            let said = run(client.env("PORT", region.first().resp.port().to_string()).env("KEYS", KEYS.to_string()))?;
            ensure!(said.trim() == KEYS.to_string(), "{arguments:?} says {said}");
            Ok(())
        })?;
        // A client that asked any node would be sent on two times in three.
        ensure!(redirected < KEYS / 5, "{arguments:?} was sent on {redirected} times");
    }
    Ok(())
}

/// How often `ask` is sent on while no lead changes hands, as leads do in a new region and on a busy machine. It has to succeed
/// then, too.
fn redirections_of(region: &Region, ask: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<u64> {
    let leads = || -> anyhow::Result<Vec<_>> {
        region.nodes().iter().map(|node| node.connect()?.say("CLUSTER SLOTS")).collect()
    };
    for _try in 0..20 {
        let (led, before) = (leads()?, redirections(region)?);
        ask()?;
        if leads()? == led && led.iter().all(|slots| *slots == led[0]) {
            return Ok(redirections(region)? - before);
        }
        sleep(Duration::from_secs(1));
    }
    bail!("the leads do not come to rest")
}

/// How often the nodes have answered `-MOVED`.
fn redirections(region: &Region) -> anyhow::Result<u64> {
    let mut all = 0;
    for node in region.nodes() {
        let errors = text(&node.connect()?.say("INFO errorstats")?).context("INFO answers a text")?;
        all += errors.lines().find_map(|line| line.strip_prefix("errorstat_MOVED:count=")).map_or(Ok(0), str::parse)?;
    }
    Ok(all)
}
