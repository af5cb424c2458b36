//! Users who stay in a region while it is cut off. They never retry.

use super::*;

#[test]
fn an_outage_that_ends_during_the_failover_harms_nobody() {
    cut_off(Duration::from_millis(3_600), nobody_is_harmed);
}

#[test]
fn an_outage_that_ends_after_the_failover_harms_nobody() {
    cut_off(seconds(6), async |run| {
        nobody_is_harmed(run).await;
        assert!(is_failed_over(run));
    });
}

#[test]
fn an_outage_harms_nobody_whose_writes_wait_for_another_region() {
    let configure = |scenario: &mut Scenario| (scenario.lasts, scenario.is_ack_geo) = (Some(seconds(5)), true);
    play_script(Fault::RegionPartitioned, configure, nobody_is_harmed);
}

#[test]
fn an_outage_of_all_links_harms_nobody() {
    cut_off(seconds(6), async |run| {
        let cut_the_rest = async {
            run.until(run.scenario.fault_at).await;
            for (from, to) in Node::all().flat_map(|from| Node::all().map(move |to| (from, to))) {
                run.cluster.wan.hush(from.id(), to.id(), from.region != to.region);
            }
        };
        futures::join!(cut_the_rest, nobody_is_harmed(run));
        assert!(!is_failed_over(run));
    });
}

#[test]
fn in_a_long_outage_requests_fail_at_their_deadline_and_no_save_is_lost() {
    cut_off(seconds(18), async |run| {
        let (user, cut) = (User::new(run), run.scenario.fault_at);
        user.send("SET cart replicated").await;
        user.send_at(1_000, "SET cart acknowledged").await;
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
    });
}

#[test]
fn a_code_that_the_successor_has_redeemed_is_not_redeemed_again() {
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
    });
}

#[test]
fn a_logout_stays_unconfirmed_when_its_key_is_used_again() {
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
    });
}

#[test]
fn a_save_outlives_the_deadline_that_the_successor_knows() {
    cut_off(seconds(6), async |run| {
        let user = User::new(run);
        run.until(run.scenario.fault_at - seconds(1)).await;
        user.send("SET cart replicated EX 4").await;
        sleep(seconds(2)).await;
        user.send("SET cart acknowledged EX 3600").await;
        sleep(seconds(9)).await;
        assert_eq!(user.send("GET cart").await, "acknowledged");
    });
}

#[test]
fn a_waiting_save_does_not_undo_a_later_logout() {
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
    });
}

#[test]
fn nor_does_a_page_that_begins_as_the_outage_ends() {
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
    });
}

#[test]
fn waiting_saves_of_one_key_keep_their_order() {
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
    });
}

#[test]
fn many_waiting_saves_of_one_key_resume_together() {
    cut_off(seconds(5), async |run| {
        let user = || User(run, Connection::to(run, run.scenario.victim));
        user().send("SET busy first EX 3600").await;
        let save = async |number: u64| {
            run.until(run.scenario.fault_at + Duration::from_millis(3_200 + 60 * number)).await;
            assert_eq!(user().send(&format!("SET busy {number} EX 3600")).await, "OK");
        };
        join_all((0..25).map(save)).await;
        assert!(run.now() < run.scenario.fault_at + seconds(8), "{:?}", run.now() - run.scenario.fault_at);
    });
}

#[test]
fn a_waiting_script_takes_a_lock_that_was_released_meanwhile() {
    cut_off(seconds(6), async |run| {
        let (holder, next) = (User::at(run, run.scenario.healthy_region()), User::new(run));
        next.send("SET lock holder EX 120").await;
        run.until(run.scenario.fault_at + Duration::from_millis(3_400)).await;
        let lock = "EVAL return(redis.call('exists',KEYS[1])<1)and(redis.call('setex',KEYS[1],120,'next')) 1 lock";
        assert_eq!(join_all([holder.send("DEL lock"), next.send(lock)]).await, ["1", "OK"]);
    });
}

#[test]
fn a_login_form_is_neither_overwritten_by_a_waiting_save_nor_refused() {
    cut_off(seconds(6), async |run| {
        let (page, reader) = (User::new(run), User::new(run));
        let elsewhere = User::at(run, run.scenario.healthy_region());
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
    });
}

#[test]
fn a_delayed_pipeline_may_write_what_it_has_deleted_itself() {
    cut_off(seconds(2), async |run| {
        let user = User::new(run);
        user.send("SET {a}old 1").await;
        run.until(run.scenario.fault_at + Duration::from_millis(50)).await;
        let pipeline = ["RENAME {a}old {a}new", "GET {a}old", "SET {a}old 2"];
        assert_eq!(join_all(pipeline.map(|command| user.send(command))).await, ["OK", "", "OK"]);
    });
}

#[test]
fn a_revocation_waits_for_the_other_regions() {
    cut_off(seconds(5), async |run| {
        run.until(run.scenario.fault_at + seconds(1)).await;
        assert_eq!(User::new(run).send("SOJOURN.REVOKE alice").await, "0");
    });
}

#[test]
fn the_last_node_of_a_region_knows_that_it_has_no_quorum() {
    let script = async |run: &Arc<Run>| {
        for (second, is_lost) in [(2, false), (5, true), (7, true), (16, false)] {
            run.until(run.scenario.fault_at + seconds(second)).await;
            let node = Node::all_in(run.scenario.victim.region).find_map(|node| run.cluster.running(node));
            assert_eq!(node.expect("one is up").node.host.is_quorum_lost(), is_lost, "after {second} s");
        }
    };
    play_script(Fault::NoQuorum, |scenario| scenario.lasts = Some(seconds(8)), script);
}

#[test]
fn a_save_that_a_short_cut_holds_on_its_way_undoes_no_logout() {
    let script = async |run: &Arc<Run>| {
        let (cut_off, home) = (run.scenario.victim.region, run.scenario.healthy_region());
        let user = async |(number, save): (usize, &str)| {
            let (key, at_home) = (format!("{{{number}}}"), User::at(run, home));
            at_home.send(&format!("SET {key} old EX 3600")).await;
            run.until(run.scenario.fault_at + Duration::from_millis(20)).await;
            let (traveller, save) = (Connection::new(run, cut_off), save.replace("$", &key));
            let late =
                join_all(save.split(';').map(|command| traveller.attempt(Operation::Write, Home::In(home), command)));
            let log_out = async {
                sleep(Duration::from_millis(20)).await;
                assert_eq!(at_home.send(&format!("DEL {key}")).await, "1");
            };
            futures::join!(late, log_out);
            at_home.send(&format!("GET {key}")).await
        };
        let saves = [
            "SET $ late EX 3600",
            "MULTI;INCR $views;SET $ late EX 3600;EXEC",
            "SET $ late EX 3600;SET $ later EX 3600;DEL $lock",
            "EVAL return(redis.call('set',KEYS[1],'late')) 1 $",
            "GET $;SET $ late EX 3600",
            "DEL $;SET $ own EX 3600",
        ];
        assert_eq!(join_all(saves.into_iter().enumerate().map(user)).await, ["", "", "", "", "", "own"]);
    };
    for cut_ms in [300, 500, 1_700] {
        let configure = |scenario: &mut Scenario| {
            (scenario.lasts, scenario.delay) = (Some(Duration::from_millis(cut_ms)), Duration::from_millis(40));
        };
        play_script(Fault::RegionPartitioned, configure, script);
    }
}
