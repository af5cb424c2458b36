//! Writes messages that a client receives without a request.

use super::{
    clients::Push,
    reply::{Protocol, Reply},
    server::Server,
    session::Session,
};
use bytes::Bytes;
use std::{iter, sync::Arc};

/// The channel on which clients without RESP3 hear that copies are old.
const INVALIDATIONS: &[u8] = b"__redis__:invalidate";

/// Writes a message, or passes it on. Returns false if the connection must be closed instead.
pub fn tell(reply: &mut Reply, server: &Server, session: &mut Session, push: &Push) -> bool {
    reply.set_protocol(session.protocol);
    match push {
        Push::Message { pattern, channel, message } => {
            reply.push(3 + usize::from(pattern.is_some()));
            reply.bulk(if pattern.is_some() { b"pmessage" } else { b"message" });
            pattern.iter().chain([channel, message]).for_each(|part| reply.bulk(part));
        }
        Push::Monitored(line) => {
            reply.append(b"+");
            reply.append(line);
            reply.append(b"\r\n");
        }
        Push::Invalid(id) => match session.tracking.as_ref().and_then(|modes| modes.redirect) {
            Some(other) => redirect(reply, server, session, other, id.as_ref()),
            // A client that went back to RESP2 could not tell this from a reply.
            None if session.protocol == Protocol::Resp2 => {}
            None => tell_invalid(reply, id.as_ref()),
        },
        Push::Redirected(id) if session.protocol == Protocol::Resp3 => tell_invalid(reply, id.as_ref()),
        Push::Redirected(id) if session.is_subscriber_only() => {
            reply.array(3);
            reply.bulk(b"message");
            reply.bulk(INVALIDATIONS);
            tell_ids(reply, id.as_ref());
        }
        Push::Redirected(_) => {}
        Push::Stop => return false,
    }
    true
}

fn tell_invalid(reply: &mut Reply, id: Option<&Bytes>) {
    reply.push(2);
    reply.bulk(b"invalidate");
    tell_ids(reply, id);
}

/// The ids of old copies: one, or null for all.
fn tell_ids(reply: &mut Reply, id: Option<&Bytes>) {
    match id {
        Some(id) => reply.bulks(iter::once(id)),
        None => reply.null(),
    }
}

/// Tells another connection that a copy is old.
fn redirect(reply: &mut Reply, server: &Server, session: &mut Session, other: u64, id: Option<&Bytes>) {
    let push = Arc::new(Push::Redirected(id.cloned()));
    if server.clients.find(other).is_some_and(|client| client.push(&push)) {
        return;
    }
    if let Some(modes) = &mut session.tracking {
        modes.is_redirect_broken = true;
    }
    if session.protocol == Protocol::Resp3 {
        reply.push(2);
        reply.bulk(b"tracking-redir-broken");
        reply.count(other);
    }
}
