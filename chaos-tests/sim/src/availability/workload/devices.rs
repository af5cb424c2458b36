//! Users with several devices, in a namespace that has `session_keys` and a session limit. What they were told must hold in the end.

use super::next;
use crate::availability::{
    Run,
    connection::Connection,
    finding::Symptom,
    request::{Home, Operation},
    scenario::{Fault, LoginSettings, Scenario, seconds},
};
use sojourn_core::{
    logins::Eviction,
    policy::{AfterDestroy, Consistency, FieldsFormat, LoginLimits, Policy},
    session_keys::SessionKeys,
};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

const DATABASE: u32 = 1;

/// Further apart than two clocks, so that the order of logins is certain.
const LOGINS_APART: Duration = seconds(2);

pub fn policy(scenario: &Scenario, LoginSettings { eviction, logout_ack }: LoginSettings) -> Policy {
    Policy {
        database: Some(DATABASE),
        consistency: scenario.consistency,
        ack_regions: scenario.is_ack_geo.into(),
        travel: scenario.is_rehoming,
        session_keys: SessionKeys { patterns: vec!["sess:*".to_owned()] },
        fields: FieldsFormat::Auto,
        user_path: "user".to_owned(),
        after_destroy: AfterDestroy::Anonymous,
        login_limits: LoginLimits { lifetime_ms: 0, sessions_per_user: 3, eviction },
        logout_ack,
        ..Policy::default()
    }
}

pub async fn in_region(run: Arc<Run>, region: usize) {
    let Some(settings) = run.scenario.logins else { return };
    let user = |name: &str| User { run: &run, name: format!("{name}-{region}"), region };
    let [first, second, limited, leaving] = ["first", "second", "limited", "leaving"].map(user);
    futures::join!(
        first.log_out_others(1),
        second.log_out_others(2),
        limited.exceed_limit(settings.eviction),
        leaving.log_out_as_passport()
    );
}

struct User<'a> {
    run: &'a Arc<Run>,
    name: String,
    /// Where the user's own device is.
    region: usize,
}

impl User<'_> {
    /// Also ends a login from just before the request, which may not have replicated.
    async fn log_out_others(&self, steps_to_thief: usize) -> Option<()> {
        let (run, healthy) = (self.run, self.run.scenario.healthy_region());
        self.send(self.region, &format!("SET cache:{} {} EX 3600", self.name, self.value())).await?;
        self.save(self.region, "own").await?;
        self.save(next(self.region, 1), "other").await?;
        self.until_about_the_fault().await;
        let is_stolen = self.save(next(self.region, steps_to_thief), "stolen").await.is_some();
        let logout = format!("SOJOURN.LOGOUT {} EXCEPT {}", self.name, self.key("own"));
        let (mut kept, mut ended) = (vec!["own"], Vec::new());
        if self.send(self.region, &logout).await.is_some() {
            run.ledger.count("logouts of other devices");
            ended.extend(["other"].into_iter().chain(is_stolen.then_some("stolen")));
            kept.extend(self.save(healthy, "later").await.map(|()| "later"));
            // A failover may lose the second half of a rename.
            if self.region != run.scenario.victim.region && run.random(0..2) == 0 {
                kept.remove(0);
                let rename = format!("RENAME {} {}", self.key("own"), self.key("renamed"));
                kept.extend(self.send(self.region, &rename).await.map(|_| "renamed"));
            }
        }
        self.verify(&kept, &ended, Symptom::UndoneLogout).await?;
        if self.send(healthy, &format!("EXISTS cache:{}", self.name)).await? == "0" {
            run.report(Symptom::WrongData, format!("the cache entry of {} is gone", self.name));
        }
        Some(())
    }

    async fn exceed_limit(&self, eviction: Eviction) -> Option<()> {
        let (run, mut kept) = (self.run, vec!["busy", "idle", "third", "newest"]);
        self.save(self.region, "busy").await?;
        sleep(LOGINS_APART).await;
        self.save(next(self.region, 1), "idle").await?;
        sleep(LOGINS_APART).await;
        self.save(self.region, "busy").await?;
        self.save(next(self.region, 2), "third").await?;
        self.until_about_the_fault().await;
        self.save(run.scenario.healthy_region(), "newest").await?;
        let evicted = kept.remove(usize::from(eviction == Eviction::LeastRecentlyUsed));
        // While a region is away, its sessions may not count.
        let ended = run.scenario.failover_within().is_none().then_some(evicted);
        run.ledger.count(format!("session limits exceeded: {eviction:?}"));
        self.verify(&kept, ended.as_slice(), Symptom::LimitExceeded).await
    }

    /// The user is removed first. With `logout_ack = users`, only that waits for another region.
    async fn log_out_as_passport(&self) -> Option<()> {
        let (run, key) = (self.run, self.key("own"));
        self.save(self.region, "own").await?;
        self.until_about_the_fault().await;
        // Even if this fails, a delete that succeeds has to hold.
        self.send(self.region, &format!("SET {key} {{}} EX 3600")).await;
        self.send(self.region, &format!("DEL {key}")).await?;
        run.until(run.scenario.end()).await;
        let value = self.send(run.scenario.healthy_region(), &format!("GET {key}")).await?;
        let is_lost = self.region == run.scenario.victim.region && run.scenario.may_have_lost_writes(run.now());
        if value == self.value() && !(is_lost && run.scenario.consistency == Consistency::Bounded) {
            run.report(Symptom::UndoneLogout, format!("{key}, ended as Passport does"));
        }
        Some(())
    }

    async fn verify(&self, kept: &[&str], ended: &[&str], if_not_ended: Symptom<'_>) -> Option<()> {
        let run = self.run;
        run.until(run.scenario.end()).await;
        for device in kept.iter().chain(ended) {
            let key = self.key(device);
            let exists = self.send(run.scenario.healthy_region(), &format!("EXISTS {key}")).await? == "1";
            match (exists, kept.contains(device)) {
                (false, true) => run.report(Symptom::ForcedLogout, key),
                (true, false) => run.report(if_not_ended, key),
                _ => run.ledger.count("devices verified"),
            }
        }
        Some(())
    }

    async fn until_about_the_fault(&self) {
        let delay = Duration::from_millis(self.run.random(0..7_000) as u64);
        self.run.until(self.run.scenario.fault_at - seconds(1) + delay).await;
    }

    fn key(&self, device: &str) -> String {
        format!("sess:{}:{device}", self.name)
    }

    fn value(&self) -> String {
        format!(r#"{{"user":"{}"}}"#, self.name)
    }

    async fn save(&self, region: usize, device: &str) -> Option<()> {
        let key = self.key(device);
        let is_saved = self.send(region, &format!("SET {key} {} EX 3600", self.value())).await? == "OK";
        if !is_saved {
            self.run.report(Symptom::ForcedLogout, format!("a save of {key} was dropped"));
        }
        is_saved.then_some(())
    }

    /// Over a connection of its own, because one that reconnects would be in another database.
    async fn send(&self, region: usize, command: &str) -> Option<String> {
        let (run, connection) = (self.run, Connection::new(self.run, region));
        let select = connection.attempt(Operation::Device, Home::Anywhere, &format!("SELECT {DATABASE}"));
        let (selected, reply) = futures::join!(select, connection.attempt(Operation::Device, Home::Anywhere, command));
        let reply = selected.and(reply);
        if reply.is_err() && run.scenario.fault == Fault::None && run.scenario.second_fault_at.is_none() {
            run.report(Symptom::NeedlessRefusal, format!("{command}: {reply:?}"));
        }
        reply.ok()?.pop()
    }
}
