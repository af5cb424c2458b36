//! `MULTI`, `WATCH` and related commands. `EXEC` is implemented in [`crate`]'s module `transaction`.

use crate::{
    call::Call,
    command_plan::{Plan, Planned, finishing},
    command_table::{ALL_KEYS, Spec, TRANSACTIONS, flag::*},
    error::Error,
};
use std::{collections::BTreeSet, sync::Arc};

pub const COMMANDS: &[Spec] = &[
    TRANSACTIONS.command("multi", 1, multi).flags(ALWAYS).docs("1.2.0", "", "Starts a transaction."),
    TRANSACTIONS.command("exec", 1, |_| Ok(Plan::Exec)).flags(NOSCRIPT | LOADING | STALE).docs(
        "1.2.0",
        "",
        "Runs the queued commands: atomically where their keys allow it, otherwise in order.",
    ),
    TRANSACTIONS.command("discard", 1, discard).flags(ALWAYS).docs("2.0.0", "", "Discards the queued commands."),
    TRANSACTIONS.command("watch", -2, watch).flags(ALWAYS | MANY | BARRIER).keys(ALL_KEYS).docs(
        "2.2.0",
        "key [key ...]",
        "Watches keys, so that the next EXEC is aborted if one of them changes.",
    ),
    TRANSACTIONS.command("unwatch", 1, unwatch).flags(ALWAYS).docs("2.2.0", "", "Stops watching all keys."),
];

/// The most keys that a connection watches.
const WATCHED_MAX: usize = 65_536;

fn multi(call: &mut Call<'_>) -> Planned {
    if call.session.transaction.is_some() {
        return Err(Error::new("ERR MULTI calls can not be nested"));
    }
    call.session.transaction = Some(Box::default());
    call.session.client.details.lock().queued = Some(0);
    call.ok()
}

fn discard(call: &mut Call<'_>) -> Planned {
    if call.session.transaction.is_none() {
        return Err(Error::new("ERR DISCARD without MULTI"));
    }
    call.session.end_transaction();
    call.ok()
}

fn watch(call: &mut Call<'_>) -> Planned {
    if call.session.transaction.is_some() {
        return Err(Error::new("ERR WATCH inside MULTI is not allowed"));
    }
    let keys = call.keys_from(1)?;
    if call.session.watched.len() + keys.len() > WATCHED_MAX {
        return Err(Error::new("ERR too many watched keys"));
    }
    let server = Arc::clone(call.server);
    Ok(Plan::task(async move {
        let versions = crate::watched::versions(&server, &keys).await?;
        finishing(move |session, reply| {
            // For a key that is watched twice, the version that was read first counts.
            let mut new = BTreeSet::from_iter(keys.iter().cloned());
            for (watched, _) in &session.watched {
                new.remove(watched);
            }
            for (key, version) in keys.into_iter().zip(versions) {
                if new.remove(&key) {
                    session.watched.push((key, version));
                }
            }
            reply.ok();
            Ok(())
        })
    }))
}

fn unwatch(call: &mut Call<'_>) -> Planned {
    call.session.watched.clear();
    call.ok()
}
