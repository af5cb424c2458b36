//! Users who stay in a region while it is cut off. They never retry.

use super::{
    connection::Connection,
    request::{Home, Operation},
    scenario::{Node, seconds},
    scripted::play_script,
    *,
};
use futures::future::join_all;
use sojourn_core::{RegionId, control::Phase, lease::Connectivity};

/// A user's connection, by default to the region with the fault.
pub(super) struct User<'a>(&'a Run, Connection);

impl<'a> User<'a> {
    pub(super) fn new(run: &'a Arc<Run>) -> Self {
        Self::at(run, run.scenario.victim.region)
    }

    pub(super) fn at(run: &'a Arc<Run>, region: usize) -> Self {
        Self(run, Connection::new(run, region))
    }

    /// Commands are separated by semicolons.
    pub(super) async fn send_all(&self, commands: &str) {
        for command in commands.split(';') {
            self.send(command).await;
        }
    }

    async fn try_send(&self, command: &str) -> Option<String> {
        let reply = self.1.send(Operation::Lock, Home::In(self.0.scenario.victim.region), command).await;
        reply.map(|values| values.concat())
    }

    pub(super) async fn send(&self, command: &str) -> String {
        let since_cut = || self.0.now().saturating_sub(self.0.scenario.fault_at);
        let sent = since_cut();
        let reply = self.try_send(command).await;
        reply.unwrap_or_else(|| panic!("{command}, sent {sent:?} after the cut, has failed at {:?}", since_cut()))
    }

    /// Reads a cart and saves it with one more item, until the run ends.
    async fn shop(&self, number: u32) {
        for items in 0.. {
            self.send(&format!("SET cart{number} {items} EX 3600")).await;
            if !self.0.pause(100..3_000).await {
                return;
            }
            assert_eq!(self.send(&format!("GET cart{number}")).await, items.to_string(), "cart {number}");
        }
    }

    /// Always has a write in flight when the lease ends.
    async fn count(&self, number: u32) {
        self.send(&format!("SET count{number} 0")).await;
        self.0.until(self.0.scenario.fault_at + Duration::from_millis(2_300)).await;
        for count in (1..).take_while(|_| self.0.now() < self.0.scenario.fault_at + seconds(4)) {
            assert_eq!(self.send(&format!("INCR count{number}")).await, count.to_string());
        }
    }

    /// One user logs in as Django does, and another logs out.
    async fn log_in_or_out(&self, number: u32) {
        self.send(&format!("SET old{number} user EX 3600")).await;
        self.0.until(self.0.scenario.fault_at + number * Duration::from_millis(170)).await;
        if number.is_multiple_of(2) {
            assert_eq!(self.send(&format!("DEL old{number}")).await, "1");
            assert_eq!(self.send(&format!("GET old{number}")).await, "");
        } else {
            assert_eq!(self.send(&format!("EXISTS new{number}")).await, "0");
            assert_eq!(self.send(&format!("SET new{number} user NX EX 3600")).await, "OK");
        }
    }
}

fn connectivity(run: &Run) -> Vec<Connectivity> {
    let nodes = Node::all_in(run.scenario.victim.region).filter_map(|node| run.cluster.running(node));
    nodes.map(|running| running.node.host.connectivity()).collect()
}

pub(super) fn is_failed_over(run: &Run) -> bool {
    let world = run.cluster.running(run.scenario.victim).and_then(|running| running.node.host.world());
    world.is_some_and(|world| world.regions[&RegionId(run.scenario.victim.region as u16)].phase != Phase::Serving)
}

pub(super) async fn nobody_is_harmed(run: &Arc<Run>) {
    let shared = User::new(run);
    let stays_ready = async {
        while run.pause(100..200).await {
            assert!(!connectivity(run).contains(&Connectivity::Isolated));
        }
    };
    futures::join!(
        join_all((0..20).map(async |number| User::new(run).shop(number).await)),
        join_all((0..3).map(async |number| User::new(run).count(number).await)),
        join_all((0..50).map(async |number| User::new(run).log_in_or_out(number).await)),
        join_all((20..30).map(|number| shared.shop(number))),
        stays_ready,
    );
}

pub(super) async fn cut_off(length: Duration, script: impl AsyncFnOnce(&Arc<Run>)) {
    play_script(Fault::RegionPartitioned, |scenario| scenario.lasts = Some(length), script).await;
}

#[tokio::test(start_paused = true)]
async fn an_outage_that_ends_during_the_failover_harms_nobody() {
    cut_off(Duration::from_millis(3_600), nobody_is_harmed).await;
}

#[tokio::test(start_paused = true)]
async fn an_outage_that_ends_after_the_failover_harms_nobody() {
    cut_off(seconds(6), async |run| {
        nobody_is_harmed(run).await;
        assert!(is_failed_over(run));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_outage_harms_nobody_whose_writes_wait_for_another_region() {
    let configure = |scenario: &mut Scenario| (scenario.lasts, scenario.is_ack_geo) = (Some(seconds(5)), true);
    play_script(Fault::RegionPartitioned, configure, nobody_is_harmed).await;
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_all_links_harms_nobody() {
    cut_off(seconds(6), async |run| {
        let cut_the_rest = async {
            run.until(run.scenario.fault_at).await;
            for (from, to) in Node::all().flat_map(|from| Node::all().map(move |to| (from, to))) {
                run.cluster.wan.hush(from.id(), to.id(), from.region != to.region);
            }
        };
        futures::join!(cut_the_rest, nobody_is_harmed(run));
        assert!(!is_failed_over(run));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn in_a_long_outage_requests_fail_at_their_deadline_and_no_save_is_lost() {
    cut_off(seconds(18), async |run| {
        let (user, cut) = (User::new(run), run.scenario.fault_at);
        user.send("SET cart replicated").await;
        run.until(cut + seconds(1)).await;
        user.send("SET cart acknowledged").await;
        run.until(cut + seconds(4)).await;
        let pipeline = ["SET cart refused", "GET cart", "SET cart queued"].map(|command| user.try_send(command));
        let script = async |_| User::new(run).try_send("EVAL return(redis.call('append',KEYS[1],'!')) 1 cart").await;
        let replies = futures::join!(join_all(pipeline), join_all((0..6).map(script)));
        assert_eq!(replies, (vec![None; 3], vec![None; 6]));
        assert_eq!((run.now() - cut).as_secs(), 4 + 9, "those that have queued do not wait again");
        assert_eq!(connectivity(run), [Connectivity::Isolated; 3]);

        run.until(cut + seconds(15)).await;
        assert_eq!(user.send("GET cart").await, "acknowledged");
        sleep(seconds(7)).await;
        assert_eq!(connectivity(run), [Connectivity::Connected; 3]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_code_that_the_successor_has_redeemed_is_not_redeemed_again() {
    cut_off(seconds(7), async |run| {
        let (user, cut) = (User::new(run), run.scenario.fault_at);
        user.send("SET code secret EX 3600").await;
        run.until(cut + seconds(2)).await;
        let elsewhere = Connection::new(run, run.scenario.healthy_region());
        let rival = elsewhere.send(Operation::Lock, Home::Anywhere, "GETDEL code");
        assert_eq!(
            futures::join!(user.try_send("GETDEL code"), rival),
            (Some(String::new()), Some(vec!["secret".to_owned()]))
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_logout_stays_unconfirmed_when_its_key_is_used_again() {
    cut_off(seconds(12), async |run| {
        let logout = async |(key, ttl): (&str, u32)| {
            let (user, other) = (User::new(run), User::new(run));
            user.send(&format!("SET {key} alice EX 3600")).await;
            run.until(run.scenario.fault_at + Duration::from_millis(200)).await;
            let reuse = async {
                sleep(Duration::from_millis(200)).await;
                other.send(&format!("SET {key} anonymous EX {ttl}")).await
            };
            let delete = format!("DEL {key}");
            futures::join!(user.try_send(&delete), reuse).0
        };
        assert_eq!(join_all([("session", 3_600), ("marker", 5)].map(logout)).await, [None, None]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_save_outlives_the_deadline_that_the_successor_knows() {
    cut_off(seconds(6), async |run| {
        let user = User::new(run);
        run.until(run.scenario.fault_at - seconds(1)).await;
        user.send("SET cart replicated EX 4").await;
        sleep(seconds(2)).await;
        user.send("SET cart acknowledged EX 3600").await;
        sleep(seconds(9)).await;
        assert_eq!(user.send("GET cart").await, "acknowledged");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_waiting_save_does_not_undo_a_later_logout() {
    cut_off(seconds(6), async |run| {
        let user = async |(key, save): (u64, &str)| {
            let at = |ms| run.until(run.scenario.fault_at + Duration::from_millis(ms));
            let (page, other, save) = (User::new(run), User::new(run), save.replace('$', &key.to_string()));
            page.send(&format!("SET {key} alice EX 3600")).await;
            let saving = async {
                at(3_500 + 7 * key).await;
                for pipeline in save.split('|') {
                    let replies = join_all(pipeline.split(';').map(|command| page.try_send(command))).await;
                    // A page that finds no session saves none.
                    if replies[0].as_deref() == Some("") {
                        break;
                    }
                }
            };
            let logout = async {
                at(5_300 + 13 * key).await;
                assert_eq!(other.send(&format!("DEL {key}")).await, "1");
            };
            futures::join!(saving, logout);
            assert_eq!(other.send(&format!("EXISTS {key}")).await, "0", "{save}");
            assert_eq!(other.send(&format!("SET {key} anonymous")).await, "OK", "whoever has deleted it may reuse it");
        };
        // `;` separates the commands of a pipeline, and `|` waits for their replies.
        let saves = [
            "SET $ alice EX 3600",
            "EVAL return(redis.call('set',KEYS[1],'alice')) 1 $",
            "GET $;SET $ alice",
            "GET $|SET $ alice",
            "GETEX $ EX 3600|SET $ alice",
            "GET other;MULTI;SET $ alice;EXEC",
            "MULTI;DEL $;HSET $ user alice;EXEC",
        ];
        join_all((0..).zip(saves.repeat(6)).map(user)).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn nor_does_a_page_that_begins_as_the_outage_ends() {
    cut_off(seconds(6), async |run| {
        let is_undone = async |key: u64| {
            let (page, other, save) = (User::new(run), User::new(run), format!("SET {key} alice EX 3600"));
            page.send(&save).await;
            run.until(run.scenario.fault_at + Duration::from_millis(5_500 + 20 * key)).await;
            let began = run.now();
            page.send(&format!("GET {key}")).await;
            (run.now() - began > Duration::from_millis(300)).then_some(())?;
            other.send(&format!("DEL {key}")).await;
            page.try_send(&save).await;
            Some(other.send(&format!("EXISTS {key}")).await == "1")
        };
        let undone = Vec::from_iter(join_all((0..60).map(is_undone)).await.into_iter().flatten());
        assert!(undone.len() > 10 && !undone.contains(&true), "{undone:?}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn waiting_saves_of_one_key_keep_their_order() {
    cut_off(seconds(6), async |run| {
        let user = async |key: u64| {
            let pages = [(); 3].map(|()| User(run, Connection::to(run, run.scenario.victim)));
            pages[0].send(&format!("SET {key} first EX 3600")).await;
            let save = async |(number, page): (u64, &User<'_>)| {
                run.until(run.scenario.fault_at + Duration::from_millis(3_500 + 7 * key + 613 * number)).await;
                page.send(&format!("SET {key} page{number} EX 3600")).await
            };
            assert_eq!(join_all((0..).zip(&pages).map(save)).await, ["OK"; 3]);
            pages[0].send(&format!("GET {key}")).await
        };
        assert_eq!(join_all((0..12).map(user)).await, ["page2"; 12]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn many_waiting_saves_of_one_key_resume_together() {
    cut_off(seconds(5), async |run| {
        let user = || User(run, Connection::to(run, run.scenario.victim));
        user().send("SET busy first EX 3600").await;
        let save = async |number: u64| {
            run.until(run.scenario.fault_at + Duration::from_millis(3_200 + 60 * number)).await;
            assert_eq!(user().send(&format!("SET busy {number} EX 3600")).await, "OK");
        };
        join_all((0..25).map(save)).await;
        assert!(run.now() < run.scenario.fault_at + seconds(8), "{:?}", run.now() - run.scenario.fault_at);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_waiting_script_takes_a_lock_that_was_released_meanwhile() {
    cut_off(seconds(6), async |run| {
        let (holder, next) = (User(run, Connection::new(run, run.scenario.healthy_region())), User::new(run));
        next.send("SET lock holder EX 120").await;
        run.until(run.scenario.fault_at + Duration::from_millis(3_400)).await;
        let lock = "EVAL return(redis.call('exists',KEYS[1])<1)and(redis.call('setex',KEYS[1],120,'next')) 1 lock";
        assert_eq!(join_all([holder.send("DEL lock"), next.send(lock)]).await, ["1", "OK"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_login_form_is_neither_overwritten_by_a_waiting_save_nor_refused() {
    cut_off(seconds(6), async |run| {
        let (page, reader) = (User::new(run), User::new(run));
        let elsewhere = User(run, Connection::new(run, run.scenario.healthy_region()));
        for key in ["a", "b"] {
            page.send(&format!("SET {key} alice EX 3600")).await;
        }
        run.until(run.scenario.fault_at + Duration::from_millis(3_400)).await;
        let logouts = join_all(["DEL a", "DEL b", "SET a anonymous"].map(|command| elsewhere.send(command)));
        let login_form = async { [reader.send("GET b").await, reader.send("SET b anonymous").await] };
        let (saved, replies, _) = futures::join!(page.try_send("SET a alice"), login_form, logouts);
        assert_eq!(
            (saved, replies.concat(), page.send("GET a").await),
            (None, "OK".to_owned(), "anonymous".to_owned())
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_delayed_pipeline_may_write_what_it_has_deleted_itself() {
    cut_off(seconds(2), async |run| {
        let user = User::new(run);
        user.send("SET {a}old 1").await;
        run.until(run.scenario.fault_at + Duration::from_millis(50)).await;
        let pipeline = ["RENAME {a}old {a}new", "GET {a}old", "SET {a}old 2"];
        assert_eq!(join_all(pipeline.map(|command| user.send(command))).await, ["OK", "", "OK"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_revocation_waits_for_the_other_regions() {
    cut_off(seconds(5), async |run| {
        run.until(run.scenario.fault_at + seconds(1)).await;
        assert_eq!(User::new(run).send("SOJOURN.REVOKE alice").await, "0");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_last_node_of_a_region_knows_that_it_has_no_quorum() {
    let script = async |run: &Arc<Run>| {
        for (second, is_lost) in [(2, false), (5, true), (7, true), (16, false)] {
            run.until(run.scenario.fault_at + seconds(second)).await;
            let node = Node::all_in(run.scenario.victim.region).find_map(|node| run.cluster.running(node));
            assert_eq!(node.expect("one is up").node.host.is_quorum_lost(), is_lost, "after {second} s");
        }
    };
    play_script(Fault::NoQuorum, |scenario| scenario.lasts = Some(seconds(8)), script).await;
}

#[tokio::test(start_paused = true)]
async fn a_save_that_a_short_cut_holds_on_its_way_undoes_no_logout() {
    let script = async |run: &Arc<Run>| {
        let (cut_off, home) = (run.scenario.victim.region, run.scenario.healthy_region());
        let user = async |(number, save): (usize, &str)| {
            let (key, at_home) = (format!("{{{number}}}"), User::at(run, home));
            at_home.send(&format!("SET {key} old EX 3600")).await;
            run.until(run.scenario.fault_at + Duration::from_millis(20)).await;
            let late = async {
                let traveller = Connection::new(run, cut_off);
                for command in save.replace("key", &key).split(';') {
                    drop(traveller.attempt(Operation::Write, Home::In(home), command).await);
                }
            };
            let log_out = async {
                sleep(Duration::from_millis(200)).await;
                assert_eq!(at_home.send(&format!("DEL {key}")).await, "1");
            };
            futures::join!(late, log_out);
            at_home.send(&format!("GET {key}")).await
        };
        let saves = ["SET key late EX 3600", "MULTI;INCR keyviews;SET key late EX 3600;EXEC"];
        assert_eq!(join_all(saves.into_iter().enumerate().map(user)).await, ["", ""]);
    };
    let configure = |scenario: &mut Scenario| {
        (scenario.lasts, scenario.delay) = (Some(Duration::from_millis(1_700)), Duration::from_millis(40));
    };
    play_script(Fault::RegionPartitioned, configure, script).await;
}
