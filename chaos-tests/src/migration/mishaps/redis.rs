//! Mishaps with a Redis.

use super::{SESSION, Stage};
use crate::{figures::tell, migration::LIFETIME};
use anyhow::{Context, ensure};
use sojourn_test_kit::client::resp::Reply;
use std::time::Instant;

pub fn wrong_starts(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    let (start, mut redis) = (stage.start(), stage.store.connect()?);
    stage.refuses(
        &format!("migrate start default --url redis://{}", stage.region.nodes()[2].resp),
        "points to this namespace itself",
    )?;
    redis.say("SET cache:a {}")?;
    stage.says(&start, r#"Warning: No key has this prefix, but other keys exist: about 1 with "cache:""#)?;
    stage.says("migrate finish default", "")?;
    redis.say("SET session:a {}")?;
    stage.refuses(&start, r#"1 with "session:""#)?;

    stage.says("namespace set default --size-max 100KiB", "")?;
    for (bytes, mend) in [(1_500_000, "Shrink them first"), (300_000, "namespace set default --size-max 1MiB")] {
        stage.store.add("cart", &format!(r#"{{"cart":"{}"}}"#, "x".repeat(bytes)), LIFETIME)?;
        stage.refuses(&start, mend)?;
    }
    stage.says("namespace set default --size-max 1MiB", "")?;

    // A replica of itself is one, and asks nobody else.
    let own = stage.store.url();
    redis.say(&format!("REPLICAOF {}", own.trim_start_matches("redis://").replace(':', " ")))?;
    stage.says(&format!("{start} --dry-run"), "Obstacle: The old store is a replica")?;
    stage.refuses(&start, "migration not started")?;
    redis.say("REPLICAOF NO ONE")?;

    stage.says(&start, "read as missing through Sojourn")?;
    let cart = stage.app.get("sess:cart")?.context("the cart is gone")?;
    stage.ask(&format!("SET sess:cart {}", cart.replace('{', "{\"more\":1,")))?;
    stage.says("export --quiet", &format!("its sessions are in {own}"))
}

pub fn forgets(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    let mut redis = stage.store.connect()?;
    for (group, user) in ["early", "late", "stays"].into_iter().flat_map(|group| (0..60).map(move |user| (group, user)))
    {
        redis.say(&format!("SET sess:{group}-{user} {SESSION} EX 7200"))?;
    }
    // What is on its disk stays as it is now, like a snapshot. Sojourn never sees those who log out first.
    redis.say("CONFIG SET appendonly no")?;
    (0..60).try_for_each(|user| redis.say(&format!("DEL sess:early-{user}")).map(drop))?;
    stage.says(&stage.start(), "phase 1 of 5")?;
    stage.go(1, 4)?;
    (0..60).try_for_each(|user| stage.ask(&format!("DEL sess:late-{user}")).map(drop))?;
    stage.log_in("new", 50)?;
    stage.status_until(|status| !status.contains("to write"))?;
    let all_is_well = |stage: &mut Stage<'_>| {
        let groups = [("early", 60, 0), ("late", 60, 0), ("stays", 60, 60), ("new", 50, 50)];
        groups.into_iter().try_for_each(|(group, users, wanted)| stage.are_logged_in(group, users, wanted))
    };

    stage.store.kill()?;
    stage.store.start_again()?;
    all_is_well(stage)?;
    stage.status_until(|status| status.contains("has been given everything anew"))?;
    stage.says("migrate rollback default --to 1", "phase 1 of 5")?;
    all_is_well(stage)?;

    stage.go(1, 4)?;
    stage.store.connect()?.say("FLUSHALL")?;
    stage.says("migrate rollback default --to 1", "phase 1 of 5")?;
    all_is_well(stage)
}

pub fn is_lost(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    (0..20).try_for_each(|user| stage.store.add(&format!("before-{user}"), SESSION, LIFETIME))?;
    stage.says(&stage.start(), "phase 1 of 5")?;
    stage.go(1, 3)?;
    stage.status_until(|status| status.contains("sojourn migrate advance"))?;
    stage.store.kill()?;
    stage.refuses("migrate advance default", "")?;
    stage.says("migrate advance default --force", "phase 4 of 5")?;
    stage.are_logged_in("before", 20, 20)?;
    stage.refuses("migrate rollback default --to 1", "the rollback is not complete")?;
    stage.says("migrate rollback default --to 4", "phase 4 of 5")?;
    stage.go(4, 5)
}

pub fn is_full(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    stage.says(&stage.start(), "phase 1 of 5")?;
    stage.log_in("before", 20)?;
    stage.store.connect()?.say("CONFIG SET maxmemory 1")?;
    ensure!(stage.app.say("SET sess:new {}").is_err(), "a full Redis takes a login");
    stage.are_logged_in("before", 20, 20)?;
    stage.says("migrate status default", "LOGINS FAIL")?;
    stage.refuses("doctor", "it is out of memory")?;
    stage.store.connect()?.say("CONFIG SET maxmemory 0")?;
    stage.log_in("after", 40)?;
    stage.status_until(|status| !status.contains("LOGINS FAIL"))
}

/// The commands with which the indexed repository saves a session, and gives it another id at the login.
pub fn spring(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    const ALL: &str = "spring:session:";
    stage.says(&format!("{} --prefix {ALL}", stage.start()), "phase 1 of 5")?;
    for phase in 1..=5 {
        for user in 0..8 {
            let (old, new) = (format!("guest-{phase}-{user}"), format!("user-{phase}-{user}"));
            for command in [
                format!("HSET {ALL}sessions:{old} sessionAttr:cart 3"),
                format!("PEXPIRE {ALL}sessions:{old} 2100000"),
                format!("APPEND {ALL}sessions:expires:{old} "),
                format!("PEXPIRE {ALL}sessions:expires:{old} 1800000"),
                format!("RENAME {ALL}sessions:{old} {ALL}sessions:{new}"),
                format!("RENAME {ALL}sessions:expires:{old} {ALL}sessions:expires:{new}"),
                format!("SADD {ALL}index:principal:{user} {new}"),
                format!("ZADD {ALL}sessions:expirations 1800000000000 {new}"),
            ] {
                stage.ask(&command)?;
            }
        }
        match phase {
            3 => {
                stage.status_until(|status| status.contains("migrate advance"))?;
                stage.says("migrate advance default", "phase 4 of 5")?;
            }
            5 => stage.go(5, 1)?,
            _ => stage.go(phase, phase + 1)?,
        }
    }
    let mut redis = stage.store.connect()?;
    for (phase, user) in (1..=5).flat_map(|phase| (0..8).map(move |user| (phase, user))) {
        for (command, wanted) in [
            (format!("HLEN {ALL}sessions:user-{phase}-{user}"), 1..=1),
            (format!("TTL {ALL}sessions:user-{phase}-{user}"), 1_801..=2_100),
            (format!("TTL {ALL}sessions:expires:user-{phase}-{user}"), 1_500..=1_800),
            (format!("EXISTS {ALL}sessions:guest-{phase}-{user} {ALL}sessions:expires:guest-{phase}-{user}"), 0..=0),
            (format!("SCARD {ALL}index:principal:{user}"), 5..=5),
            (format!("ZCOUNT {ALL}sessions:expirations 1800000000000 1800000000000"), 40..=40),
        ] {
            let reply = redis.say(&command)?;
            ensure!(matches!(reply, Reply::Int(number) if wanted.contains(&number)), "{command}: {reply:?}");
        }
    }
    Ok(())
}

pub fn redacts(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    const KEPT: &str = r#""z":"\ud83d","n":123456789012345678901234567890}"#;
    let whole = format!(r#"{{"password":"p",{KEPT}"#);
    stage.says("namespace set default --fields json --redact password", "")?;
    stage.store.add("copied", &whole, LIFETIME)?;
    stage.says(&stage.start(), "phase 1 of 5")?;
    stage.ask(&format!("SET sess:saved {whole}"))?;
    stage.go(1, 5)?;
    for id in ["copied", "saved"] {
        let text = stage.app.get(&format!("sess:{id}"))?;
        ensure!(text == Some(format!("{{{KEPT}")), "{id}: {text:?}");
    }
    Ok(())
}

pub fn forgotten_instance(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    let (mut redis, crowd) = (stage.store.connect()?, stage.crowd);
    let session = format!(r#"{{"cookie":{{}},"cart":"{}"}}"#, "x".repeat(977));
    let script = "for user = 1, ARGV[1] do redis.call('SET', 'sess:crowd-' .. user, ARGV[2], 'EX', 7200) end";
    redis.call(&[b"EVAL", script.as_bytes(), b"0", crowd.to_string().as_bytes(), session.as_bytes()])?;
    stage.says(&stage.start(), "phase 1 of 5")?;
    stage.go(1, 3)?;
    let began = Instant::now();
    stage.status_until(|status| status.contains("migrate advance"))?;
    let rate = |began: Instant| (crowd as f64 / began.elapsed().as_secs_f64()).round();
    tell(&format!("{crowd} sessions of 1 000 bytes were copied, {} a second", rate(began)));

    // One save, one login, one logout.
    for command in ["SET sess:crowd-7 {} EX 7200", "SET sess:direct {} EX 7200", "DEL sess:crowd-8"] {
        redis.say(command)?;
    }
    stage.refuses("migrate advance default", &format!("3 of {crowd} compared sessions differed"))?;
    let began = Instant::now();
    stage.says("migrate advance default", "phase 4 of 5")?;
    tell(&format!("they were compared, {} a second", rate(began)));
    stage.go(4, 5)?;
    let found = [stage.app.get("sess:direct")?, stage.app.get("sess:crowd-8")?];
    ensure!(found == [Some("{}".to_owned()), None], "{found:?}");
    Ok(())
}
