//! Lists: the commands that read them. Only the part that is asked for leaves the shard.

use super::{
    lists,
    reading::{count_fields, read_fields},
};
use crate::{
    call::Call,
    command_plan::Planned,
    command_table::{LISTS, Spec, flag::*},
    error::{Error, SYNTAX},
};
use sojourn_core::{Fields, Kind, Projection};

pub const COMMANDS: &[Spec] = &[
    LISTS.command("lrange", 4, lrange).flags(READONLY).docs(
        "1.0.0",
        "key start stop",
        "Returns a range of elements by index.",
    ),
    LISTS.command("llen", 2, |call| count_fields(call, Kind::List)).flags(READONLY | FAST).docs(
        "1.0.0",
        "key",
        "Counts the elements of a list.",
    ),
    LISTS.command("lindex", 3, lindex).flags(READONLY).docs("1.0.0", "key index", "Returns the element at an index."),
    LISTS.command("lpos", -3, lpos).flags(READONLY).docs(
        "6.0.6",
        "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
        "Returns the indexes of matching elements.",
    ),
];

/// The elements between two places.
fn part(call: &Call<'_>, start: i64, stop: i64) -> Projection {
    // Nodes that do not know lists do not know parts of sessions either.
    if lists::is_known(call) { Projection::Range { start, stop } } else { Projection::Summary }
}

fn lrange(call: &mut Call<'_>) -> Planned {
    let part = part(call, call.integer(2)?, call.integer(3)?);
    read_fields(call, Kind::List, part, |reply, elements| reply.bulks(elements.iter().map(|(_, element)| element)))
}

fn lindex(call: &mut Call<'_>) -> Planned {
    let index = call.integer(2)?;
    read_fields(call, Kind::List, part(call, index, index), |reply, elements| {
        reply.bulk_or_null(elements.at(0).map(|(_, element)| element));
    })
}

/// What `LPOS` looks for.
struct Search {
    element: Box<[u8]>,
    /// Which of several to start with; a negative one counts from the end.
    rank: i64,
    count_max: usize,
    /// How many elements to look at.
    looks_max: usize,
}

fn lpos(call: &mut Call<'_>) -> Planned {
    let mut search = Search { element: call.args.at(2).into(), rank: 1, count_max: 1, looks_max: usize::MAX };
    let mut is_counted = false;
    for at in (3..call.args.len()).step_by(2) {
        call.args.get(at + 1).ok_or(SYNTAX)?;
        // No limit at all is written as 0.
        let limit = |text| match call.integer(at + 1).map(usize::try_from) {
            Ok(Ok(0)) => Ok(usize::MAX),
            Ok(Ok(limit)) => Ok(limit),
            Ok(Err(_)) | Err(_) => Err(Error::new(text)),
        };
        if call.args.is(at, "rank") {
            search.rank = call.integer(at + 1)?;
        } else if call.args.is(at, "count") {
            (search.count_max, is_counted) = (limit("ERR COUNT can't be negative")?, true);
        } else if call.args.is(at, "maxlen") {
            search.looks_max = limit("ERR MAXLEN can't be negative")?;
        } else {
            return Err(SYNTAX);
        }
    }
    if search.rank == 0 {
        return Err(Error::new(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the \
             end of the list",
        ));
    }
    read_fields(call, Kind::List, Projection::Whole, move |reply, list| {
        let places = search.places(list);
        match places.first() {
            _ if is_counted => {
                reply.array(places.len());
                places.iter().for_each(|place| reply.count(*place as u64));
            }
            Some(place) => reply.count(*place as u64),
            None => reply.null(),
        }
    })
}

impl Search {
    fn places(&self, list: &Fields) -> Vec<usize> {
        let Self { element: wanted, rank, count_max, looks_max } = self;
        let is_wanted = |place: &usize| list.at(*place).is_some_and(|(_, element)| element == &**wanted);
        let skipped = usize::try_from(rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
        let places = 0..list.len();
        if *rank < 0 {
            places.rev().take(*looks_max).filter(is_wanted).skip(skipped).take(*count_max).collect()
        } else {
            places.take(*looks_max).filter(is_wanted).skip(skipped).take(*count_max).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::state::list_of;

    #[test]
    fn places_are_counted_from_either_end_and_within_limits() {
        let list = list_of(["a", "b", "c", "1", "2", "3", "c", "c"].map(str::as_bytes));
        let places = |rank, count_max, looks_max| {
            Search { element: b"c".as_slice().into(), rank, count_max, looks_max }.places(&list)
        };
        let all = usize::MAX;
        assert_eq!(places(1, all, all), [2, 6, 7]);
        assert_eq!(places(2, 1, all), [6]);
        assert_eq!(places(-1, 2, all), [7, 6]);
        assert_eq!(places(-3, all, all), [2]);
        assert_eq!((places(1, all, 2), places(1, all, 3)), (vec![], vec![2]));
        assert_eq!(places(i64::MIN, all, all), [0; 0]);
    }
}
