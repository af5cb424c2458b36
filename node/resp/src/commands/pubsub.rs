//! Publish and subscribe. Channels belong to the namespace; messages reach every node of the region.

use super::{Help, help};
use crate::{
    call::Call,
    command_plan::{Plan, Planned, replying},
    command_table::{CHANNELS, Spec, flag::*},
    error::{self, Error},
    reply::Reply,
    session::{SUBSCRIPTIONS_MAX, Session},
    subscriptions::Topic,
};
use bytes::Bytes;
use sojourn_core::{NamespaceId, glob};

const FLAGS: u32 = PUBSUB | NOSCRIPT | LOADING | STALE;

pub const COMMANDS: &[Spec] = &[
    CHANNELS.command("subscribe", -2, |call| join(call, Topic::Channel)).flags(FLAGS | BARRIER).docs(
        "2.0.0",
        "channel [channel ...]",
        "Subscribes to channels.",
    ),
    CHANNELS.command("unsubscribe", -1, |call| leave(call, Topic::Channel)).flags(FLAGS | BARRIER).docs(
        "2.0.0",
        "[channel [channel ...]]",
        "Unsubscribes from the given channels, or from all.",
    ),
    CHANNELS.command("psubscribe", -2, |call| join(call, Topic::Pattern)).flags(FLAGS | BARRIER).docs(
        "2.0.0",
        "pattern [pattern ...]",
        "Subscribes to channels that match patterns.",
    ),
    CHANNELS.command("punsubscribe", -1, |call| leave(call, Topic::Pattern)).flags(FLAGS | BARRIER).docs(
        "2.0.0",
        "[pattern [pattern ...]]",
        "Unsubscribes from the given patterns, or from all.",
    ),
    CHANNELS.command("publish", 3, publish).flags(PUBSUB | LOADING | STALE | FAST | BARRIER).docs(
        "2.0.0",
        "channel message",
        "Publishes a message to subscribers on all nodes. Returns the number of subscribers on this node.",
    ),
    CHANNELS
        .parent("pubsub", "2.8.0", "A container for commands that inspect this node's subscriptions.")
        .subcommands(PUBSUB_COMMANDS),
];

const PUBSUB_COMMANDS: &[Spec] = &[
    CHANNELS.command("pubsub|channels", -2, channels).flags(PUBSUB | LOADING | STALE).docs(
        "2.8.0",
        "[pattern]",
        "Returns the channels that have subscribers.",
    ),
    CHANNELS.command("pubsub|numsub", -2, numsub).flags(PUBSUB | LOADING | STALE).docs(
        "2.8.0",
        "[channel [channel ...]]",
        "Counts the subscribers of channels on all nodes of the region.",
    ),
    CHANNELS.command("pubsub|numpat", 2, numpat).flags(PUBSUB | LOADING | STALE).docs(
        "2.8.0",
        "",
        "Counts the patterns that have subscribers.",
    ),
    CHANNELS.help("pubsub|help", "6.2.0", |call| help(call, PUBSUB_HELP)),
];

fn join(call: &mut Call<'_>, topic: Topic) -> Planned {
    let namespace = call.namespace()?.id;
    if call.session.subscription_count() + (call.args.len() - 1) > SUBSCRIPTIONS_MAX {
        return Err(Error::new("ERR too many subscriptions on this connection"));
    }
    for name in call.args.from(1).iter() {
        let name = Bytes::copy_from_slice(name);
        if call.session.topics(topic).insert((namespace, name.clone())) {
            let (hub, backend) = (&call.server.hub, &call.server.region);
            hub.subscribe(backend, topic, namespace, name.clone(), &call.session.client);
        }
        tell_joined(call, Some(&name));
    }
    note_subscriptions(call.session);
    Ok(Plan::Done)
}

fn leave(call: &mut Call<'_>, topic: Topic) -> Planned {
    let namespace = call.namespace()?.id;
    let names: Vec<(NamespaceId, Bytes)> = match call.args.len() {
        1 => call.session.topics(topic).iter().cloned().collect(),
        _ => call.args.from(1).iter().map(|name| (namespace, Bytes::copy_from_slice(name))).collect(),
    };
    if names.is_empty() {
        tell_joined(call, None);
    }
    for (namespace, name) in names {
        if call.session.topics(topic).remove(&(namespace, name.clone())) {
            call.server.hub.unsubscribe(topic, namespace, &name, call.session.client.id);
        }
        tell_joined(call, Some(&name));
    }
    note_subscriptions(call.session);
    Ok(Plan::Done)
}

fn tell_joined(call: &mut Call<'_>, name: Option<&Bytes>) {
    let count = call.session.subscription_count() as u64;
    call.reply.push(3);
    call.reply.bulk(call.spec.name.as_bytes());
    call.reply.bulk_or_null(name.map(|name| &**name));
    call.reply.count(count);
}

/// Updates the number of subscriptions that `CLIENT LIST` shows.
fn note_subscriptions(session: &Session) {
    let mut details = session.client.details.lock();
    (details.channels, details.patterns) = (session.channels.len(), session.patterns.len());
}

fn publish(call: &mut Call<'_>) -> Planned {
    let namespace = call.namespace()?.id;
    let receivers = call.server.hub.receivers(namespace, call.args.at(1));
    let (channel, message) = (Bytes::copy_from_slice(call.args.at(1)), Bytes::copy_from_slice(call.args.at(2)));
    if call.session.runs_steps {
        call.session.messages.push((namespace, channel, message));
    } else {
        call.server.backend.publish(namespace, channel, message);
    }
    call.reply.count(receivers as u64);
    Ok(Plan::Done)
}

fn channels(call: &mut Call<'_>) -> Planned {
    if call.args.len() > 3 {
        return Err(error::wrong_arity("pubsub|channels"));
    }
    let mut channels = call.server.hub.channels(call.namespace()?.id);
    if let Some(pattern) = call.args.get(2) {
        channels.retain(|channel, _| glob::matches(pattern, channel));
    }
    call.reply.bulks(channels.keys());
    Ok(Plan::Done)
}

fn numsub(call: &mut Call<'_>) -> Planned {
    let (namespace, backend) = (call.namespace()?.id, &call.server.backend);
    let channels = Vec::from_iter(call.args.from(2).iter().map(Box::from));
    // Clients of a Redis Cluster add up the counts of all nodes themselves. A transaction cannot wait for other nodes.
    if call.server.options.cluster || call.session.runs_steps {
        reply_counts(call.reply, &channels, backend.subscribers().count(namespace, &channels));
        return Ok(Plan::Done);
    }
    let counts = backend.count_subscribers(namespace, channels.clone());
    Ok(Plan::task(async move {
        let counts = counts.await;
        replying(move |reply| reply_counts(reply, &channels, counts))
    }))
}

fn reply_counts(reply: &mut Reply, channels: &[Box<[u8]>], counts: Vec<u64>) {
    // Redis replies with a flat array even to RESP3 clients.
    reply.array(channels.len() * 2);
    for (channel, count) in channels.iter().zip(counts) {
        reply.bulk(channel);
        reply.count(count);
    }
}

fn numpat(call: &mut Call<'_>) -> Planned {
    call.reply.count(call.server.hub.pattern_count(call.namespace()?.id) as u64);
    Ok(Plan::Done)
}

const PUBSUB_HELP: Help = &[
    ("CHANNELS [<pattern>]", "Return the currently active channels matching a <pattern> (default: '*')."),
    ("NUMPAT", "Return number of subscriptions to patterns."),
    ("NUMSUB [<channel> ...]", "Return the number of subscribers for the specified channels."),
];
