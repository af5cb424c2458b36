//! Tells a command's priority from its arguments. It is asked only under overload, and must cost much less than the command.

use crate::{
    args::Args,
    batch::Class,
    call, codec,
    command_table::{Spec, flag},
    server::Server,
    session::Session,
};
use sojourn_core::{
    Key, NamespaceId,
    admission::{Presence, Priority, is_lock, is_named_lock},
};

/// `None` for a command that touches no data. Refusing `SELECT`, `WATCH` or `MULTI` would change what the next ones do.
pub fn of(server: &Server, session: &Session, spec: &Spec, args: Args<'_>) -> Option<Priority> {
    let namespace = session.namespace.as_ref()?.id;
    let Some(transaction) = session.transaction.as_ref().filter(|_| spec.name == "exec") else {
        return of_command(server, namespace, spec, args);
    };
    let steps = transaction.queue.iter().map(|step| step.as_args());
    let steps = steps.filter_map(|args| Some((call::find(args).ok()?, args)));
    // A transaction is refused as a whole, so it leaves no key without its TTL.
    steps
        .filter(|(spec, args)| !sets_ttl(spec) || expires_now(server, spec, *args))
        .filter_map(|(spec, args)| of_command(server, namespace, spec, args))
        .max()
}

fn of_command(server: &Server, namespace: NamespaceId, spec: &Spec, args: Args<'_>) -> Option<Priority> {
    match spec.name {
        "del" | "unlink" | "getdel" | "flushdb" | "flushall" | "sojourn.revoke" | "sojourn.logout" => {
            return Some(Priority::Logout);
        }
        "publish" | "sojourn.sessions" | "sojourn.resume" => return Some(Priority::Existing),
        "watch" => return None,
        _ if spec.flags & (flag::READONLY | flag::WRITE) == 0 => return None,
        _ => {}
    }
    let id = if spec.keys.first == 1 { args.get(1) } else { spec.keys_of(args).first().copied() };
    let Some(key) = id.and_then(|id| Key::new(namespace, id).ok()) else { return Some(Priority::Bulk) };
    Some(match server.backend.presence(&key) {
        // The write before it may have been admitted, and its key would never expire.
        presence if sets_ttl(spec) && presence != (Presence::Present { expires: true }) => Priority::Logout,
        Presence::Absent if is_named_lock(key.id()) || takes_lock(spec, args) => Priority::Existing,
        Presence::Absent => Priority::New,
        _ if sets_ttl(spec) && expires_now(server, spec, args) => Priority::Logout,
        _ if reads(spec) => Priority::Read,
        Presence::Unknown | Presence::Present { .. } => match script_class(server, namespace, spec, args) {
            Some(Class::Release) => Priority::Logout,
            Some(Class::Read) => Priority::Read,
            _ => Priority::Existing,
        },
    })
}

/// Whether frameworks load a session with this command.
pub fn reads(spec: &Spec) -> bool {
    spec.has(flag::READONLY) || spec.name == "getex"
}

fn sets_ttl(spec: &Spec) -> bool {
    matches!(spec.name, "expire" | "pexpire" | "expireat" | "pexpireat")
}

fn expires_now(server: &Server, spec: &Spec, args: Args<'_>) -> bool {
    let now = match spec.name {
        "expireat" => server.backend.now_ms() / 1_000,
        "pexpireat" => server.backend.now_ms(),
        _ => 0,
    };
    codec::integer(args.at(2)).is_some_and(|time| time <= now.cast_signed())
}

fn takes_lock(spec: &Spec, args: Args<'_>) -> bool {
    let option = |name| (3..args.len()).find(|at| args.is(*at, name));
    let number = |name| u64::try_from(codec::integer(args.get(option(name)? + 1)?)?).ok();
    let ttl_ms = || number("px").or_else(|| number("ex")?.checked_mul(1_000));
    spec.name == "set" && option("nx").is_some() && is_lock(args.at(1), args.at(2).len(), ttl_ms())
}

fn script_class(server: &Server, namespace: NamespaceId, spec: &Spec, args: Args<'_>) -> Option<Class> {
    let source = match spec.name {
        "eval" => server.scripts.add(namespace, args.at(1)).ok(),
        "evalsha" => server.scripts.get(namespace, args.at(1)),
        _ => None,
    };
    source.map(|source| source.class)
}
