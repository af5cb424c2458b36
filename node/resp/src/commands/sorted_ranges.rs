//! Sorted sets: commands on ranges by rank, score or name.

use super::{
    numbers::score_border,
    reading::read_fields,
    sorted::{in_order, tell_scored},
};
use crate::{
    call::Call,
    command_plan::{Planned, tell_count, unexpected},
    command_table::{SORTED_SETS, Spec, flag::*},
    drafting::{self, fields_of},
    error::{Error, SYNTAX},
    reply::Reply,
};
use sojourn_cluster::backend::RANKS_SINCE;
use sojourn_core::{Fields, Kind, Op, Projection, state::Ranks};

pub const COMMANDS: &[Spec] = &[
    SORTED_SETS.command("zrange", -4, |call| read(call, None, None)).flags(READONLY).docs(
        "1.2.0",
        "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
        "Returns members within a range.",
    ),
    SORTED_SETS.command("zrevrange", -4, |call| read(call, Some(By::Rank), Some(true))).flags(READONLY).docs(
        "1.2.0",
        "key start stop [WITHSCORES]",
        "Returns members within a range of ranks, highest score first.",
    ),
    SORTED_SETS.command("zrangebyscore", -4, |call| read(call, Some(By::Score), Some(false))).flags(READONLY).docs(
        "1.0.5",
        "key min max [WITHSCORES] [LIMIT offset count]",
        "Returns members within a range of scores.",
    ),
    SORTED_SETS.command("zrevrangebyscore", -4, |call| read(call, Some(By::Score), Some(true))).flags(READONLY).docs(
        "2.2.0",
        "key max min [WITHSCORES] [LIMIT offset count]",
        "Returns members within a range of scores, highest first.",
    ),
    SORTED_SETS.command("zrangebylex", -4, |call| read(call, Some(By::Name), Some(false))).flags(READONLY).docs(
        "2.8.9",
        "key min max [LIMIT offset count]",
        "Returns members within a lexicographical range.",
    ),
    SORTED_SETS.command("zrevrangebylex", -4, |call| read(call, Some(By::Name), Some(true))).flags(READONLY).docs(
        "2.8.9",
        "key max min [LIMIT offset count]",
        "Returns members within a lexicographical range, in reverse order.",
    ),
    SORTED_SETS.command("zcount", 4, |call| count_within(call, By::Score)).flags(READONLY | FAST).docs(
        "2.0.0",
        "key min max",
        "Counts members within a range of scores.",
    ),
    SORTED_SETS.command("zlexcount", 4, |call| count_within(call, By::Name)).flags(READONLY | FAST).docs(
        "2.8.9",
        "key min max",
        "Counts members within a lexicographical range.",
    ),
    SORTED_SETS.command("zremrangebyscore", 4, zremrangebyscore).flags(WRITE).docs(
        "1.2.0",
        "key min max",
        "Removes members within a range of scores.",
    ),
    SORTED_SETS.command("zremrangebyrank", 4, zremrangebyrank).flags(WRITE).docs(
        "2.0.0",
        "key start stop",
        "Removes members within a range of ranks.",
    ),
    SORTED_SETS.command("zremrangebylex", 4, zremrangebylex).flags(WRITE).docs(
        "2.8.9",
        "key min max",
        "Removes members within a lexicographical range.",
    ),
];

/// What a range refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Name,
}

/// A bound of a range of names.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Border {
    Lowest,
    Highest,
    At(Box<[u8]>),
    Beyond(Box<[u8]>),
}

/// A range of members.
#[derive(Debug)]
enum Range {
    Ranks(i64, i64),
    Scores((f64, bool), (f64, bool)),
    Names(Border, Border),
}

/// The parsed arguments of a range command.
struct Wanted {
    range: Range,
    reversed: bool,
    limit: Option<(i64, i64)>,
    with_scores: bool,
}

/// Parses the arguments. `by` and `reversed` are set if the command's name implies them; otherwise options decide.
fn wanted(call: &Call<'_>, mut by: Option<By>, mut reversed: Option<bool>) -> Result<Wanted, Error> {
    let (mut limit, mut with_scores, mut at) = (None, false, 4);
    while at < call.args.len() {
        if call.args.is(at, "withscores") {
            with_scores = true;
        } else if call.args.is(at, "limit") && call.args.get(at + 2).is_some() {
            limit = Some((call.integer(at + 1)?, call.integer(at + 2)?));
            at += 2;
        } else if reversed.is_none() && call.args.is(at, "rev") {
            reversed = Some(true);
        } else if by.is_none() && call.args.is(at, "byscore") {
            by = Some(By::Score);
        } else if by.is_none() && call.args.is(at, "bylex") {
            by = Some(By::Name);
        } else {
            return Err(SYNTAX);
        }
        at += 1;
    }
    let (chosen, turned) = (by.unwrap_or(By::Rank), reversed.unwrap_or(false));
    if limit.is_some() && chosen == By::Rank {
        return Err(Error::new(
            "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        ));
    }
    if with_scores && chosen == By::Name {
        return Err(Error::new("ERR syntax error, WITHSCORES not supported in combination with BYLEX"));
    }
    // For reversed ranges of scores and names, the upper bound comes first.
    let (low, high) = if turned && chosen != By::Rank { (3, 2) } else { (2, 3) };
    let range = range(call, chosen, low, high)?;
    Ok(Wanted { range, reversed: turned, limit, with_scores })
}

/// The range between the arguments `low` and `high`.
fn range(call: &Call<'_>, by: By, low: usize, high: usize) -> Result<Range, Error> {
    Ok(match by {
        By::Rank => Range::Ranks(call.integer(low)?, call.integer(high)?),
        By::Score => Range::Scores(score_border(call.args.at(low))?, score_border(call.args.at(high))?),
        By::Name => Range::Names(name_border(call.args.at(low))?, name_border(call.args.at(high))?),
    })
}

fn name_border(text: &[u8]) -> Result<Border, Error> {
    match text {
        b"-" => Ok(Border::Lowest),
        b"+" => Ok(Border::Highest),
        [b'[', name @ ..] => Ok(Border::At(name.into())),
        [b'(', name @ ..] => Ok(Border::Beyond(name.into())),
        _ => Err(Error::new("ERR min or max not valid string range item")),
    }
}

fn read(call: &mut Call<'_>, by: Option<By>, reversed: Option<bool>) -> Planned {
    let wanted = wanted(call, by, reversed)?;
    let with_scores = wanted.with_scores;
    read_members(call, wanted, move |reply, members| {
        if with_scores {
            tell_scored(reply, members.into_iter(), true)
        } else {
            reply.bulks(members.into_iter().map(|(member, _)| member))
        }
    })
}

/// Reads the wanted members, in order. The shard selects them if it can, so that a large set is not sent here.
fn read_members(
    call: &Call<'_>,
    wanted: Wanted,
    tell: impl FnOnce(&mut Reply, Vec<(&[u8], f64)>) + Send + 'static,
) -> Planned {
    let Wanted { range, reversed: from_top, limit, .. } = wanted;
    let (start, stop) = match limit {
        None => (0, -1),
        Some((..0, _) | (_, 0)) => (1, 0),
        // A negative count means no limit.
        Some((offset, ..0)) => (offset, -1),
        Some((offset, count)) => (offset, offset.saturating_add(count - 1)),
    };
    let ranks = match range {
        Range::Ranks(start, stop) => Ranks { from_top, start, stop, ..Ranks::ALL },
        Range::Scores(low, high) => Ranks { low, high, from_top, start, stop },
        Range::Names(..) => Ranks { from_top, start, stop, ..Ranks::ALL },
    };
    let is_selected = !matches!(range, Range::Names(..)) && call.server.backend.written_format() >= RANKS_SINCE;
    let projection = if is_selected { Projection::Ranks(Box::new(ranks)) } else { Projection::Whole };
    read_fields(call, Kind::SortedSet, projection, move |reply, fields| {
        let selected = (!is_selected).then(|| {
            let named = Fields::from_slices(fields.iter().filter(|(name, _)| has_name(&range, name)).collect());
            Fields::from_slices(ranks.select(&named))
        });
        let mut members = in_order(selected.as_ref().unwrap_or(fields));
        if from_top {
            members.reverse();
        }
        tell(reply, members);
    })
}

/// Whether a member's name is within the range. All are if it is not a range of names.
fn has_name(range: &Range, member: &[u8]) -> bool {
    let Range::Names(low, high) = range else { return true };
    let above = match low {
        Border::Lowest => true,
        Border::Highest => false,
        Border::At(name) => member >= &**name,
        Border::Beyond(name) => member > &**name,
    };
    let below = match high {
        Border::Lowest => false,
        Border::Highest => true,
        Border::At(name) => member <= &**name,
        Border::Beyond(name) => member < &**name,
    };
    above && below
}

fn count_within(call: &Call<'_>, by: By) -> Planned {
    let wanted = Wanted { range: range(call, by, 2, 3)?, reversed: false, limit: None, with_scores: false };
    read_members(call, wanted, |reply, members| reply.count(members.len() as u64))
}

fn zremrangebyscore(call: &mut Call<'_>) -> Planned {
    let (low, high) = (score_border(call.args.at(2))?, score_border(call.args.at(3))?);
    call.write(Op::SortedRemoveByScore { low, high }, tell_count)
}

fn zremrangebyrank(call: &mut Call<'_>) -> Planned {
    call.write(Op::SortedRemoveByRank { start: call.integer(2)?, stop: call.integer(3)? }, tell_count)
}

fn zremrangebylex(call: &mut Call<'_>) -> Planned {
    let range = range(call, By::Name, 2, 3)?;
    drafting::plan(call, vec![call.key(1)?], move |found, reply| {
        let [sorted] = found else { return unexpected() };
        let names =
            fields_of(sorted, Kind::SortedSet)?.into_iter().flat_map(|fields| fields.iter().map(|(name, _)| name));
        let members: Vec<Box<[u8]>> = names.filter(|name| has_name(&range, name)).map(Into::into).collect();
        reply.count(members.len() as u64);
        Ok(vec![(sorted.0.clone(), Op::SortedRemove { members })])
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::state::rank_range;

    #[test]
    fn ranks_are_cut_to_what_there_is() {
        for (start, stop, expected) in
            [(0, -1, 0..5), (1, 2, 1..3), (-2, -1, 3..5), (-100, 100, 0..5), (3, 1, 0..0), (5, 9, 0..0), (0, -6, 0..0)]
        {
            assert_eq!(rank_range(start, stop, 5), expected, "{start} {stop}");
        }
        assert_eq!(rank_range(0, -1, 0), 0..0);
        assert_eq!(rank_range(i64::MIN, i64::MAX, 5), 0..5);
    }

    #[test]
    fn borders_may_be_left_out() {
        let range = Range::Names(Border::Beyond(b"a".as_slice().into()), Border::Highest);
        assert!(!has_name(&range, b"a") && has_name(&range, b"ab"));
    }
}
