//! Commands for operators: `MONITOR`, the slow log, and latencies.

use super::{Help, help, server::check_may_watch};
use crate::{
    call::Call,
    codec,
    command_plan::{Plan, Planned},
    command_table::{SERVER, Spec, flag::*},
    error::{self, Error},
    slow_log::{SLOW_MAX, Slow, Spikes},
};
use std::sync::atomic::Ordering::Relaxed;

pub const COMMANDS: &[Spec] = &[
    SERVER.command("monitor", 1, monitor).flags(OPERATORS | NO_MULTI | BARRIER).docs(
        "1.0.0",
        "",
        "Streams every command that this node receives, with ids and values hashed.",
    ),
    SERVER.parent("slowlog", "2.2.12", "A container for slow log commands.").subcommands(SLOWLOG),
    SERVER.parent("latency", "2.8.13", "A container for latency diagnostics commands.").subcommands(LATENCY),
];

const SLOWLOG: &[Spec] = &[
    SERVER.command("slowlog|get", -2, slowlog_get).flags(OPERATORS).docs(
        "2.2.12",
        "[count]",
        "Returns the newest slow commands.",
    ),
    SERVER.command("slowlog|len", 2, slowlog_len).flags(OPERATORS).docs("2.2.12", "", "Counts the slow commands."),
    SERVER.command("slowlog|reset", 2, slowlog_reset).flags(OPERATORS).docs("2.2.12", "", "Clears the slow log."),
    SERVER.help("slowlog|help", "6.2.0", |call| help(call, SLOWLOG_HELP)),
];

const LATENCY: &[Spec] = &[
    SERVER.command("latency|latest", 2, latency_latest).flags(OPERATORS).docs(
        "2.8.13",
        "",
        "Returns the latest and the highest latency spike of the command and fast-command events.",
    ),
    SERVER.command("latency|history", 3, latency_history).flags(OPERATORS).docs(
        "2.8.13",
        "event",
        "Returns the latest spikes of an event, one for each second.",
    ),
    SERVER.command("latency|histogram", -2, latency_histogram).flags(OPERATORS).docs(
        "7.0.0",
        "[command [command ...]]",
        "Returns latency histograms of commands.",
    ),
    SERVER.command("latency|reset", -2, latency_reset).flags(OPERATORS).docs(
        "2.8.13",
        "[event [event ...]]",
        "Resets the latency data of the given events, or of all.",
    ),
    SERVER.command("latency|doctor", 2, doctor).flags(OPERATORS).docs(
        "2.8.13",
        "",
        "Returns a human-readable latency report.",
    ),
    SERVER.help("latency|help", "2.8.13", |call| help(call, LATENCY_HELP)),
];

/// How many slow commands `SLOWLOG GET` returns by default.
const SLOW_COUNT: usize = 10;

const BAD_COUNT: Error = Error::new("ERR count should be greater than or equal to -1");

fn monitor(call: &mut Call<'_>) -> Planned {
    check_may_watch(call)?;
    call.session.monitors = true;
    call.session.client.details.lock().monitors = true;
    call.server.hub.monitor(&call.session.client);
    call.ok()
}

fn slowlog_get(call: &mut Call<'_>) -> Planned {
    check_may_watch(call)?;
    let count = match call.args.len() {
        2 => SLOW_COUNT,
        3 => match codec::integer(call.args.at(2)) {
            Some(-1) => SLOW_MAX,
            count => count.and_then(|count| usize::try_from(count).ok()).ok_or(BAD_COUNT)?,
        },
        _ => return Err(error::wrong_arity("slowlog|get")),
    };
    let slow = call.server.stats.slow.latest(count);
    call.reply.array(slow.len());
    for Slow { id, at_ms, took, words, peer, name } in &slow {
        call.reply.array(6);
        call.reply.count(*id);
        call.reply.count(at_ms / 1000);
        call.reply.count(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        call.reply.bulks(words.iter());
        call.reply.bulk(peer.as_bytes());
        call.reply.bulk(name.as_bytes());
    }
    Ok(Plan::Done)
}

fn slowlog_len(call: &mut Call<'_>) -> Planned {
    check_may_watch(call)?;
    call.reply.count(call.server.stats.slow.count() as u64);
    Ok(Plan::Done)
}

fn slowlog_reset(call: &mut Call<'_>) -> Planned {
    check_may_watch(call)?;
    call.server.stats.slow.clear();
    call.ok()
}

const SLOWLOG_HELP: Help = &[
    ("GET [<count>]", "Return top <count> entries from the slowlog (default: 10, -1 mean all)."),
    ("LEN", "Return the length of the slowlog."),
    ("RESET", "Reset the slowlog."),
];

fn latency_latest(call: &mut Call<'_>) -> Planned {
    let spikes = call.server.stats.slow.spikes();
    call.reply.array(spikes.len());
    for (event, Spikes { latest, worst_ms }) in spikes {
        let (second, ms) = latest.back().copied().unwrap_or_default();
        call.reply.array(4);
        call.reply.bulk(event.as_bytes());
        [second, ms, worst_ms].into_iter().for_each(|number| call.reply.count(number));
    }
    Ok(Plan::Done)
}

fn latency_history(call: &mut Call<'_>) -> Planned {
    let mut spikes = call.server.stats.slow.spikes();
    let asked = String::from_utf8_lossy(call.args.at(2)).to_ascii_lowercase();
    let latest = spikes.remove(asked.as_str()).unwrap_or_default().latest;
    call.reply.array(latest.len());
    for (second, ms) in latest {
        call.reply.array(2);
        call.reply.count(second);
        call.reply.count(ms);
    }
    Ok(Plan::Done)
}

fn latency_histogram(call: &mut Call<'_>) -> Planned {
    let asked = call.args.from(2);
    // A command stands for its subcommands, too.
    let is_asked = |name: &str| {
        let command = name.split('|').next().unwrap_or_default();
        let is_meant = |word: &[u8]| [name, command].iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()));
        asked.is_empty() || asked.iter().any(is_meant)
    };
    let figures = call.server.stats.per_command.figures().filter(|figures| is_asked(figures.name));
    let timed = figures.map(|figures| (figures.name, figures.histogram()));
    let timed: Vec<_> = timed.filter(|(_, histogram)| !histogram.is_empty()).collect();
    call.reply.map(timed.len());
    for (name, histogram) in timed {
        call.reply.named(name).map(2);
        call.reply.named("calls").count(histogram.last().map_or(0, |(_, calls)| *calls));
        call.reply.named("histogram_usec").map(histogram.len());
        for (within_us, calls) in histogram {
            call.reply.count(within_us);
            call.reply.count(calls);
        }
    }
    Ok(Plan::Done)
}

fn latency_reset(call: &mut Call<'_>) -> Planned {
    check_may_watch(call)?;
    let asked = call.args.from(2);
    let is_meant =
        |event: &str| asked.is_empty() || asked.iter().any(|word| word.eq_ignore_ascii_case(event.as_bytes()));
    call.reply.count(call.server.stats.slow.forget_spikes(is_meant) as u64);
    Ok(Plan::Done)
}

fn doctor(call: &mut Call<'_>) -> Planned {
    let after_ms = call.server.stats.slow.spike_after_ms.load(Relaxed);
    let mut text = match after_ms {
        0 => {
            "Latency monitoring is disabled: set latency-monitor-threshold (in milliseconds) to enable it.\n".to_owned()
        }
        _ => format!(
            "Commands that take {after_ms} ms or more count as latency spikes; SLOWLOG GET lists slow commands.\n"
        ),
    };
    for (event, Spikes { latest, worst_ms }) in call.server.stats.slow.spikes() {
        text += &format!("{event}: spikes in {} seconds, {worst_ms} ms at worst.\n", latest.len());
    }
    text += "The node's metrics show whether the cause is its disk, its CPU or other nodes.\n";
    call.reply.verbatim(&text);
    Ok(Plan::Done)
}

const LATENCY_HELP: Help = &[
    ("DOCTOR", "Return a human-readable latency report."),
    ("HISTOGRAM [<command> ...]", "Return latency histograms of the given commands (default: all)."),
    ("HISTORY <event>", "Return time-latency samples for the <event> class."),
    ("LATEST", "Return the latest latency samples for all events."),
    ("RESET [<event> ...]", "Reset latency data of one or more <event> classes (default: all)."),
];
