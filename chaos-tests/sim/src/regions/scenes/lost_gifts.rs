//! A region is cut off. It writes to sessions of its own and gives some of them to another region; then it is lost, before anybody has
//! heard of either. Others write to some of them meanwhile, and move some on.

use super::{CHANGED_HANDS_WITHIN, COPIED_WITHIN, Player};
use crate::asking::set;
use sojourn_core::{Expiry, Key, Outcome};
use std::time::Duration;

/// For each session whether it is given away, and whether others write to it after the loss.
const SESSIONS: [(bool, bool); 4] = [(true, true), (true, false), (false, true), (false, false)];

/// How long it takes at most until a region that is cut off has given a session away: it asks the others first who may still need
/// answers.
const GIVEN_WITHIN: Duration = Duration::from_millis(1_600);

pub async fn play(mut player: Player) {
    while player.pause(300).await {
        player.until_content().await;
        let home = player.any();
        let others = player.regions.others(home);
        let mut sessions = Vec::new();
        for (is_given, is_written) in SESSIONS {
            let Some(key) = player.key("gift") else { return };
            if player.write(&[home], &key, &set(b"old", Expiry::Never), CHANGED_HANDS_WITHIN).await.is_some() {
                sessions.push((key, is_given, is_written));
            }
        }
        tokio::time::sleep(COPIED_WITHIN).await;
        // A region that has not heard of one begins another under its id, and of those the later one wins.
        sessions.retain(|(key, ..)| others.iter().all(|region| player.has_living(*region, key)));
        player.cut_off(home, true);
        for (key, ..) in &sessions {
            acknowledge(&mut player, &[home], key, "alone", Duration::from_millis(50)).await;
        }
        for (key, ..) in sessions.iter().filter(|(_, is_given, _)| *is_given) {
            give(&mut player, home, key.clone(), others[0]);
        }
        tokio::time::sleep(GIVEN_WITHIN).await;
        player.lose(home);
        player.cut_off(home, false);
        for (key, ..) in sessions.iter().filter(|(.., is_written)| *is_written) {
            acknowledge(&mut player, &others, key, "since", CHANGED_HANDS_WITHIN).await;
        }
        // Then the stream of their new home replaces what the lost region wrote, before that is reconciled.
        for (key, ..) in sessions.iter().filter(|(_, is_given, is_written)| *is_written && !is_given) {
            give(&mut player, others[0], key.clone(), others[1]);
        }
        tokio::time::sleep(GIVEN_WITHIN).await;
        player.start(home);
        player.regions.history.ledger.count("regions lost with gifts");
    }
}

/// Writes a value that no other write has. If somebody is told of it, it has to be found in the end.
async fn acknowledge(player: &mut Player, through: &[usize], key: &Key, what: &str, within: Duration) {
    let value = format!("{what} {key:?} {}", player.sequence).into_bytes();
    if let Some(Outcome::Done) = player.write(through, key, &set(&value, Expiry::Never), within).await {
        player.regions.history.values.lock().push((key.clone(), value.into()));
    }
}

/// Asks for a session to be moved, without waiting for it to arrive.
fn give(player: &mut Player, through: usize, key: Key, to: usize) {
    let Some(running) = player.node(through) else { return };
    let to = player.regions.all[to].seat.region;
    player.regions.history.ledger.note(format_args!("region {through} is asked to give {key:?} to {to:?}"));
    drop(running.move_session(key, to));
}
