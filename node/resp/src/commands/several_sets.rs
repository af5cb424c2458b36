//! Sets: commands on several sets, which one shard has.

use crate::{
    call::Call,
    command_plan::{Planned, unexpected},
    command_table::{ALL_KEYS, NO_KEYS, SETS, Spec, TWO_KEYS, flag::*},
    drafting::{self, Found, fields_of},
    error::{Error, SYNTAX},
};
use sojourn_core::{Expiry, Fields, Kind, Op};

pub const COMMANDS: &[Spec] = &[
    SETS.command("smove", 4, smove).flags(WRITE | FAST).keys(TWO_KEYS).docs(
        "1.0.0",
        "source destination member",
        "Moves a member to another set of the same shard.",
    ),
    SETS.command("sinter", -2, |call| tell(call, Combination::Intersection)).flags(READONLY).keys(ALL_KEYS).docs(
        "1.0.0",
        "key [key ...]",
        "Returns the intersection of sets.",
    ),
    SETS.command("sintercard", -3, sintercard).flags(READONLY | MOVABLEKEYS | NUMBER_FIRST).keys(NO_KEYS).docs(
        "7.0.0",
        "numkeys key [key ...] [LIMIT limit]",
        "Counts the members of the intersection of sets.",
    ),
    SETS.command("sinterstore", -3, |call| store(call, Combination::Intersection))
        .flags(WRITE | DENYOOM)
        .keys(ALL_KEYS)
        .docs("1.0.0", "destination key [key ...]", "Stores the intersection of sets in a key."),
    SETS.command("sunion", -2, |call| tell(call, Combination::Union)).flags(READONLY).keys(ALL_KEYS).docs(
        "1.0.0",
        "key [key ...]",
        "Returns the union of sets.",
    ),
    SETS.command("sunionstore", -3, |call| store(call, Combination::Union)).flags(WRITE | DENYOOM).keys(ALL_KEYS).docs(
        "1.0.0",
        "destination key [key ...]",
        "Stores the union of sets in a key.",
    ),
    SETS.command("sdiff", -2, |call| tell(call, Combination::Difference)).flags(READONLY).keys(ALL_KEYS).docs(
        "1.0.0",
        "key [key ...]",
        "Returns the difference between the first set and the others.",
    ),
    SETS.command("sdiffstore", -3, |call| store(call, Combination::Difference))
        .flags(WRITE | DENYOOM)
        .keys(ALL_KEYS)
        .docs(
            "1.0.0",
            "destination key [key ...]",
            "Stores the difference between the first set and the others in a key.",
        ),
];

const MAY_BE_REFUSED: Error = Error::new(
    "ERR SMOVE requires an existing destination, because this namespace does not allow the ids of deleted sets to be \
     reused",
);

fn smove(call: &mut Call<'_>) -> Planned {
    let (from, to, member) = (call.key(1)?, call.key(2)?, Box::<[u8]>::from(call.args.at(3)));
    // Whether an id was used before does not show on a draft, and the member must not get lost.
    let may_be_refused = call.namespace()?.rules.of(to.id(), call.server.backend.now_ms()).refuse_after_destroy;
    drafting::plan(call, vec![from, to], move |found, reply| {
        let [source, destination] = found else { return unexpected() };
        let Some(members) = fields_of(source, Kind::Set)? else {
            reply.flag(false);
            return Ok(Vec::new());
        };
        let is_new = fields_of(destination, Kind::Set)?.is_none();
        let is_member = members.get(&member).is_some();
        reply.flag(is_member);
        let ((from, _), (to, _)) = (source, destination);
        if !is_member || from == to {
            return Ok(Vec::new());
        }
        if is_new && may_be_refused {
            return Err(MAY_BE_REFUSED);
        }
        let members = vec![member.clone()];
        Ok(vec![(to.clone(), Op::SetAdd { members: members.clone() }), (from.clone(), Op::SetRemove { members })])
    })
}

/// What is made of several sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Combination {
    /// The members that all of them have.
    Intersection,
    /// The members that any of them has.
    Union,
    /// The members of the first that no other has.
    Difference,
}

impl Combination {
    /// The members in the order of their names. A set that does not exist has none.
    fn of<'a>(self, sets: &[Option<&'a Fields>]) -> Vec<&'a [u8]> {
        let members = |set: Option<&'a Fields>| set.into_iter().flat_map(|set| set.iter().map(|(member, _)| member));
        let Some((first, others)) = sets.split_first() else { return Vec::new() };
        match self {
            Self::Intersection => {
                members(*first).filter(|member| others.iter().all(|other| has(*other, member))).collect()
            }
            Self::Difference => {
                members(*first).filter(|member| !others.iter().any(|other| has(*other, member))).collect()
            }
            Self::Union => {
                let mut all: Vec<&[u8]> = sets.iter().flat_map(|set| members(*set)).collect();
                all.sort_unstable();
                all.dedup();
                all
            }
        }
    }

    /// The same for sessions.
    ///
    /// # Errors
    /// `WRONGTYPE` if one of them is no set.
    fn of_found(self, found: &[Found]) -> Result<Vec<&[u8]>, Error> {
        let sets: Result<Vec<_>, Error> = found.iter().map(|found| fields_of(found, Kind::Set)).collect();
        Ok(self.of(&sets?))
    }
}

fn has(set: Option<&Fields>, member: &[u8]) -> bool {
    set.is_some_and(|set| set.get(member).is_some())
}

fn tell(call: &Call<'_>, combination: Combination) -> Planned {
    drafting::plan(call, call.keys_from(1)?, move |found, reply| {
        let members = combination.of_found(found)?;
        reply.set(members.len());
        members.iter().for_each(|member| reply.bulk(member));
        Ok(Vec::new())
    })
}

fn sintercard(call: &mut Call<'_>) -> Planned {
    let keys = call.numbered_keys()?;
    let keys = keys.ok_or(Error::new("ERR Number of keys can't be greater than number of args"))?;
    let mut limit = 0;
    for at in (2 + keys.len()..call.args.len()).step_by(2) {
        if !call.args.is(at, "limit") || call.args.get(at + 1).is_none() {
            return Err(SYNTAX);
        }
        limit = call.unsigned::<usize>(at + 1).ok_or(Error::new("ERR LIMIT can't be negative"))?;
    }
    drafting::plan(call, keys, move |found, reply| {
        let count = Combination::Intersection.of_found(found)?.len();
        let counted = if limit == 0 { count } else { count.min(limit) };
        reply.count(counted as u64);
        Ok(Vec::new())
    })
}

fn store(call: &Call<'_>, combination: Combination) -> Planned {
    drafting::plan(call, call.keys_from(1)?, move |found, reply| {
        let Some(((destination, before), sources)) = found.split_first() else { return unexpected() };
        let members = combination.of_found(sources)?;
        reply.count(members.len() as u64);
        let op = match members.is_empty() {
            true if before.is_none() => return Ok(Vec::new()),
            true => Op::Destroy,
            false => {
                let fields = Fields::from_slices(members.into_iter().map(|member| (member, &b""[..])).collect());
                Op::Restore { kind: Kind::Set, fields, expiry: Expiry::Default, replace: true }
            }
        };
        Ok(vec![(destination.clone(), op)])
    })
}

#[cfg(test)]
mod tests {
    use super::{Combination::*, *};

    fn set(members: &[&str]) -> Fields {
        Fields::from_slices(members.iter().map(|member| (member.as_bytes(), &b""[..])).collect())
    }

    #[test]
    fn sets_are_combined_and_a_missing_one_is_empty() {
        let (one, other) = (set(&["c", "a", "b"]), set(&["b", "d"]));
        let (one, other) = (Some(&one), Some(&other));
        for (combination, sets, expected) in [
            (Intersection, vec![one, other], "b"),
            (Intersection, vec![one, None], ""),
            (Intersection, vec![one], "abc"),
            (Union, vec![other, None, one], "abcd"),
            (Difference, vec![one, other], "ac"),
            (Difference, vec![one, None], "abc"),
            (Difference, vec![None, one], ""),
            (Difference, vec![one, one], ""),
        ] {
            assert_eq!(combination.of(&sets).concat(), expected.as_bytes(), "{combination:?} {sets:?}");
        }
    }
}
