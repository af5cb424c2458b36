//! Sorted sets: commands that change them or read single members.

use super::{
    numbers,
    reading::{count_fields, each_field, one_field, read_fields},
};
use crate::{
    call::Call,
    command_plan::{Planned, Results, tell_count, unexpected},
    command_table::{SORTED_SETS, Spec, flag::*},
    error::{self, Error, SYNTAX},
    reply::{Protocol, Reply},
};
use sojourn_core::{
    Condition, Fields, Kind, Op, Outcome, Projection, Refusal, command::ScoreRules, state::decode_score,
};

const WRITES: u32 = WRITE | DENYOOM | FAST;

pub const COMMANDS: &[Spec] = &[
    SORTED_SETS.command("zadd", -4, zadd).flags(WRITES | MANY).docs(
        "1.2.0",
        "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
        "Adds members with scores, or changes their scores.",
    ),
    SORTED_SETS.command("zincrby", 4, zincrby).flags(WRITES).docs(
        "1.2.0",
        "key increment member",
        "Increments the score of a member.",
    ),
    SORTED_SETS
        .command("zrem", -3, |call| call.write(Op::SortedRemove { members: call.words_from(2) }, tell_count))
        .flags(WRITE | FAST | MANY)
        .docs("1.2.0", "key member [member ...]", "Removes members. Deletes the sorted set if none remain."),
    SORTED_SETS
        .command("zscore", 3, |call| one_field(call, Kind::SortedSet, tell_member_score))
        .flags(READONLY | FAST)
        .docs("1.2.0", "key member", "Returns the score of a member."),
    SORTED_SETS
        .command("zmscore", -3, |call| each_field(call, Kind::SortedSet, tell_member_score))
        .flags(READONLY | FAST | MANY)
        .docs("6.2.0", "key member [member ...]", "Returns the scores of members."),
    SORTED_SETS.command("zcard", 2, |call| count_fields(call, Kind::SortedSet)).flags(READONLY | FAST).docs(
        "1.2.0",
        "key",
        "Counts the members of a sorted set.",
    ),
    SORTED_SETS.command("zrank", -3, |call| rank(call, false)).flags(READONLY | FAST).docs(
        "2.0.0",
        "key member [WITHSCORE]",
        "Returns a member's rank by ascending score.",
    ),
    SORTED_SETS.command("zrevrank", -3, |call| rank(call, true)).flags(READONLY | FAST).docs(
        "2.0.0",
        "key member [WITHSCORE]",
        "Returns a member's rank by descending score.",
    ),
    SORTED_SETS.command("zpopmin", -2, |call| pop(call, false)).flags(WRITE | FAST).docs(
        "5.0.0",
        "key [count]",
        "Removes and returns the members with the lowest scores.",
    ),
    SORTED_SETS.command("zpopmax", -2, |call| pop(call, true)).flags(WRITE | FAST).docs(
        "5.0.0",
        "key [count]",
        "Removes and returns the members with the highest scores.",
    ),
];

/// All members with their scores, sorted by score, then by name.
pub fn in_order(fields: &Fields) -> Vec<(&[u8], f64)> {
    let mut members: Vec<_> = fields.iter().map(|(member, value)| (member, decode_score(value))).collect();
    // The fields are sorted by name already, and the sort is stable. No score is NaN.
    members.sort_by(|(_, a), (_, b)| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));
    members
}

fn zadd(call: &mut Call<'_>) -> Planned {
    let (mut new, mut known, mut increment, mut at) = (false, false, false, 2);
    let mut rules = ScoreRules::default();
    while let Some(word) = call.args.get(at) {
        match word.to_ascii_lowercase().as_slice() {
            b"nx" => new = true,
            b"xx" => known = true,
            b"gt" => rules.only_greater = true,
            b"lt" => rules.only_less = true,
            b"ch" => rules.count_changed = true,
            b"incr" => increment = true,
            _ => break,
        }
        at += 1;
    }
    let pairs = call.args.from(at);
    if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
        return Err(SYNTAX);
    }
    if new && known {
        return Err(Error::new("ERR XX and NX options at the same time are not compatible"));
    }
    if rules.only_greater && (new || rules.only_less) || rules.only_less && new {
        return Err(Error::new("ERR GT, LT, and/or NX options at the same time are not compatible"));
    }
    if increment && pairs.len() > 2 {
        return Err(Error::new("ERR INCR option supports a single increment-element pair"));
    }
    rules.condition = match (new, known) {
        (true, _) => Condition::IfAbsent,
        (_, true) => Condition::IfPresent,
        (false, false) => Condition::Always,
    };
    // Adding zero turns a negative zero into a positive one, which is how Redis shows it.
    let pair = |at| Ok((pairs.at(at + 1).into(), numbers::float(pairs.at(at))? + 0.0));
    let mut members: Vec<(Box<[u8]>, f64)> = (0..pairs.len()).step_by(2).map(pair).collect::<Result<_, Error>>()?;
    match members.pop() {
        Some((member, by)) if increment => call.write(Op::SortedIncrement { member, by, rules }, tell_score),
        last => {
            members.extend(last);
            call.write(Op::SortedAdd { members, rules }, tell_count)
        }
    }
}

fn zincrby(call: &mut Call<'_>) -> Planned {
    let by = numbers::float(call.args.at(2))?;
    let rules = ScoreRules::default();
    call.write(Op::SortedIncrement { member: call.args.at(3).into(), by, rules }, tell_score)
}

fn tell_score(reply: &mut Reply, results: &mut Results<'_, Outcome>) -> Result<(), Error> {
    match results.result()? {
        Outcome::Score(score) => reply.double(score),
        Outcome::Nothing => reply.null(),
        Outcome::Refused(Refusal::NotFinite) => return Err(Error::new("ERR resulting score is not a number (NaN)")),
        Outcome::Refused(refusal) => return Err(refusal.into()),
        _ => return unexpected(),
    }
    Ok(())
}

fn tell_member_score(reply: &mut Reply, value: Option<&[u8]>) {
    match value {
        Some(value) => reply.double(decode_score(value)),
        None => reply.null(),
    }
}

fn rank(call: &mut Call<'_>, from_top: bool) -> Planned {
    let with_score = match call.args.len() {
        3 => false,
        4 if call.args.is(3, "withscore") => true,
        4 => return Err(SYNTAX),
        _ => return Err(error::wrong_arity(call.spec.name)),
    };
    let member: Box<[u8]> = call.args.at(2).into();
    read_fields(call, Kind::SortedSet, Projection::Whole, move |reply, fields| {
        let members = in_order(fields);
        let Some(at) = members.iter().position(|(other, _)| *other == &*member) else {
            return if with_score { reply.null_array() } else { reply.null() };
        };
        let rank = if from_top { members.len() - 1 - at } else { at };
        if !with_score {
            return reply.count(rank as u64);
        }
        reply.array(2);
        reply.count(rank as u64);
        reply.double(members[at].1);
    })
}

fn pop(call: &mut Call<'_>, highest: bool) -> Planned {
    let counted = call.optional_count(|| SYNTAX)?;
    call.write(Op::SortedPop { count: counted.unwrap_or(1), highest }, move |reply, results| {
        let members = match results.outcome()? {
            Outcome::Scored(members) => members,
            Outcome::Nothing => Vec::new(),
            _ => return unexpected(),
        };
        tell_scored(reply, members.iter().map(|(member, score)| (&**member, *score)), counted.is_some());
        Ok(())
    })
}

/// Writes members with their scores. With `nested`, RESP3 clients get an array of pairs instead of a flat array.
pub fn tell_scored<'a>(reply: &mut Reply, members: impl ExactSizeIterator<Item = (&'a [u8], f64)>, nested: bool) {
    let nested = nested && reply.protocol() == Protocol::Resp3;
    reply.array(if nested { members.len() } else { members.len() * 2 });
    for (member, score) in members {
        if nested {
            reply.array(2);
        }
        reply.bulk(member);
        reply.double(score);
    }
}
