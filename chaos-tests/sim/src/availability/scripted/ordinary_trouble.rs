//! The workloads of applications, each with the fault that is hardest on it. Random runs draw these pairs only now and then.

use super::*;
use crate::availability::{
    scenario::LoginSettings,
    workload::{applications, logouts},
};
use sojourn_core::{logins::Eviction, policy::LogoutAck};

#[test]
fn a_paused_node_refuses_no_later_write_and_tears_no_transfer() {
    play(Fault::NodePaused, async |run| applications::at_home(run.clone()).await);
}

#[test]
fn a_short_outage_loses_no_save_that_checks_a_lock() {
    play(Fault::ShortOutage, async |run| applications::at_home(run.clone()).await);
}

#[test]
fn emptying_an_index_erases_no_member_that_the_successor_has_confirmed() {
    let configure = |scenario: &mut Scenario| scenario.is_ack_geo = true;
    play_script(Fault::ShortOutage, configure, async |run| applications::indexes(run.clone()).await);
}

#[test]
fn logouts_survive_a_failover_in_a_cluster_that_began_with_one_region() {
    let configure =
        |scenario: &mut Scenario| (scenario.has_grown, scenario.is_rehoming, scenario.heals) = (true, true, false);
    play_script(Fault::RegionPartitioned, configure, async |run| {
        logouts::at_home(run.clone(), run.scenario.victim.region).await;
    });
}

#[test]
fn with_logout_ack_users_only_the_end_of_a_login_waits_for_another_region() {
    let settings = LoginSettings { eviction: Eviction::Oldest, logout_ack: LogoutAck::Users };
    let configure = |scenario: &mut Scenario| scenario.logins = Some(settings);
    play_script(Fault::None, configure, async |run| {
        let (connection, user) = (Connection::new(run, 0), r#"{"user":"7"}"#);
        for (command, waits) in [
            ("SELECT 1", false),
            ("SET sess:visitor {} EX 3600", false),
            ("DEL sess:visitor", false),
            ("SET sess:passport $ EX 3600", false),
            ("SET sess:passport {} EX 3600", true),
            ("DEL sess:passport", false),
            ("SET sess:user $ EX 3600", false),
            ("DEL sess:user", true),
            ("SET sess:unreadable ciphertext EX 3600", false),
            ("DEL sess:unreadable", true),
            ("SET code {} EX 3600", false),
            ("DEL code", true),
        ] {
            let began = run.now();
            connection.send(Operation::Device, Home::In(0), &command.replace('$', user)).await.expect(command);
            assert_eq!(run.now() - began >= 2 * run.scenario.delay, waits, "{command}");
        }
    });
}
