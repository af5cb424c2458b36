//! Random members and fields: `SRANDMEMBER`, `ZRANDMEMBER`, `HRANDFIELD`.

use crate::{
    call::Call,
    command_plan::{Plan, Planned},
    command_table::{HASHES, SETS, SORTED_SETS, Spec, flag::*},
    error::{self, Error, SYNTAX},
    reply::{Protocol, REPLY_BYTES_MAX, Reply},
};
use sojourn_core::{Kind, Projection, state::decode_score};

pub const COMMANDS: &[Spec] = &[
    SETS.command("srandmember", -2, srandmember).flags(READONLY).docs(
        "1.0.0",
        "key [count]",
        "Returns random members of a set.",
    ),
    SORTED_SETS.command("zrandmember", -2, zrandmember).flags(READONLY).docs(
        "6.2.0",
        "key [count [WITHSCORES]]",
        "Returns random members of a sorted set.",
    ),
    HASHES.command("hrandfield", -2, hrandfield).flags(READONLY).docs(
        "6.2.0",
        "key [count [WITHVALUES]]",
        "Returns random fields of a hash.",
    ),
];

/// What an empty name takes in a reply.
const NAME_BYTES_MIN: usize = 6;

/// Writes the value of a field.
type TellValue = fn(&mut Reply, &[u8]);

fn srandmember(call: &mut Call<'_>) -> Planned {
    if call.args.len() > 3 {
        return Err(SYNTAX);
    }
    choose(call, Kind::Set, "", |_, _| {})
}

fn zrandmember(call: &mut Call<'_>) -> Planned {
    choose(call, Kind::SortedSet, "withscores", |reply, value| reply.double(decode_score(value)))
}

fn hrandfield(call: &mut Call<'_>) -> Planned {
    choose(call, Kind::Hash, "withvalues", |reply, value| reply.bulk(value))
}

/// How many fields to return, and whether with their values, which `option` asks for. `None` for a single one, which is no array.
fn wanted(call: &Call<'_>, option: &str) -> Result<Option<(i64, bool)>, Error> {
    if call.args.len() == 2 {
        return Ok(None);
    }
    let count = call.integer(2)?;
    if count == i64::MIN {
        return Err(Error::new(
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        ));
    }
    match call.args.len() {
        3 => Ok(Some((count, false))),
        4 if call.args.is(3, option) => {
            // An array of names and values has twice as many elements.
            let fits = count.unsigned_abs() <= i64::MAX.unsigned_abs() / 2;
            if fits { Ok(Some((count, true))) } else { Err(Error::new("ERR value is out of range")) }
        }
        _ => Err(SYNTAX),
    }
}

/// Returns random fields of a session.
fn choose(call: &Call<'_>, kind: Kind, option: &str, tell_value: TellValue) -> Planned {
    let (wanted, mut random) = (wanted(call, option)?, Random(call.random()));
    Ok(Plan::view_of(kind, call.key(1)?, Projection::Whole, move |reply, view| {
        let fields = view.map(|view| view.fields).unwrap_or_default();
        let mut fields: Vec<(&[u8], &[u8])> = fields.iter().collect();
        let Some((count, with_values)) = wanted else {
            reply.bulk_or_null(random.choose(&fields).map(|(name, _)| name));
            return Ok(());
        };
        let tell_value = with_values.then_some(tell_value);
        let most = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        if count >= 0 || fields.is_empty() {
            let count = most.min(fields.len());
            if count < fields.len() {
                random.bring_to_front(&mut fields, count);
            }
            tell_head(reply, count, tell_value);
            fields[..count].iter().for_each(|field| tell_field(reply, *field, tell_value));
            return Ok(());
        }
        // A negative count allows repetitions.
        if most > REPLY_BYTES_MAX / NAME_BYTES_MIN {
            return Err(error::REPLY_TOO_LONG);
        }
        tell_head(reply, most, tell_value);
        for _ in 0..most {
            tell_field(reply, random.choose(&fields).unwrap_or_default(), tell_value);
            if reply.len() > REPLY_BYTES_MAX {
                return Err(error::REPLY_TOO_LONG);
            }
        }
        Ok(())
    }))
}

fn tell_head(reply: &mut Reply, count: usize, tell_value: Option<TellValue>) {
    let is_flat = tell_value.is_some() && reply.protocol() == Protocol::Resp2;
    reply.array(if is_flat { count * 2 } else { count });
}

/// Writes a name, and its value if that is wanted. RESP3 clients get both in an array.
fn tell_field(reply: &mut Reply, (name, value): (&[u8], &[u8]), tell_value: Option<TellValue>) {
    if tell_value.is_some() && reply.protocol() == Protocol::Resp3 {
        reply.array(2);
    }
    reply.bulk(name);
    if let Some(tell_value) = tell_value {
        tell_value(reply, value);
    }
}

/// The SplitMix64 generator, which is good enough to choose random members.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((u128::from(mixed ^ (mixed >> 31)) * bound as u128) >> 64) as usize
    }

    fn choose<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        items.get(self.below(items.len())).copied()
    }

    fn bring_to_front<T>(&mut self, items: &mut [T], count: usize) {
        for at in 0..count {
            let other = at + self.below(items.len() - at);
            items.swap(at, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Random;

    #[test]
    fn choices_stay_within_bounds_and_reach_all() {
        let mut random = Random(7);
        let mut seen = [false; 5];
        for _ in 0..200 {
            seen[random.below(5)] = true;
        }
        assert_eq!(seen, [true; 5]);
        let mut items = ["a", "b", "c"];
        random.bring_to_front(&mut items, 3);
        items.sort_unstable();
        assert_eq!(items, ["a", "b", "c"]);
        assert_eq!(random.choose::<&str>(&[]), None);
    }
}
