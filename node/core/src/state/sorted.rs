//! Sorted sets: the members are the field names and the scores their values. They are sorted when read.

use super::apply_context::ApplyContext;
use crate::{
    command::{Op, Outcome, Refusal, ScoreRules},
    ids::Key,
    session::{Fields, Kind},
};
use std::{cmp::Ordering, collections::BTreeMap};

/// Encodes a score as the value of a member's field.
pub fn encode_score(score: f64) -> Box<[u8]> {
    score.to_bits().to_be_bytes().into()
}

/// Decodes the score in a member's field; 0 if the value is malformed.
pub fn decode_score(value: &[u8]) -> f64 {
    value.try_into().map_or(0.0, |bytes| f64::from_bits(u64::from_be_bytes(bytes)))
}

/// Members with their scores, sorted by score and then by name.
pub fn ordered(fields: &Fields) -> Vec<(&[u8], f64)> {
    let mut members: Vec<_> = scored(fields).collect();
    members.sort_unstable_by(by_score);
    members
}

fn scored(fields: &Fields) -> impl Iterator<Item = (&[u8], f64)> {
    fields.iter().map(|(name, value)| (name, decode_score(value)))
}

fn by_score(left: &(&[u8], f64), right: &(&[u8], f64)) -> Ordering {
    left.1.total_cmp(&right.1).then_with(|| left.0.cmp(right.0))
}

/// Some members of a sorted set: those at certain ranks among the members within a range of scores.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ranks {
    /// The lowest score, and whether it is excluded.
    pub low: (f64, bool),
    /// The highest score, and whether it is excluded.
    pub high: (f64, bool),
    /// Whether rank 0 is the highest score.
    pub from_top: bool,
    /// The first rank; a negative one counts from the end.
    pub start: i64,
    /// The last one, inclusive.
    pub stop: i64,
}

// No score is NaN.
impl Eq for Ranks {}

impl Ranks {
    /// All members.
    pub const ALL: Self =
        Self { low: (f64::NEG_INFINITY, false), high: (f64::INFINITY, false), from_top: false, start: 0, stop: -1 };

    /// The members and their encoded scores, in no particular order. Takes one pass over the set and sorts nothing.
    pub fn select<'a>(&self, fields: &'a Fields) -> Vec<(&'a [u8], &'a [u8])> {
        let Self { low, high, from_top, start, stop } = *self;
        let above = |score: f64| if low.1 { score > low.0 } else { score >= low.0 };
        let below = |score: f64| if high.1 { score < high.0 } else { score <= high.0 };
        let is_within = |score: f64| above(score) && below(score);
        let mut members: Vec<_> = fields.iter().filter(|(_, value)| is_within(decode_score(value))).collect();
        let order = |left: &(&[u8], &[u8]), right: &(&[u8], &[u8])| {
            let order = by_score(&(left.0, decode_score(left.1)), &(right.0, decode_score(right.1)));
            if from_top { order.reverse() } else { order }
        };
        let ranks = rank_range(start, stop, members.len());
        if ranks.end < members.len() {
            members.select_nth_unstable_by(ranks.end, order);
            members.truncate(ranks.end);
        }
        if ranks.start > 0 {
            members.select_nth_unstable_by(ranks.start, order);
        }
        members.split_off(ranks.start)
    }
}

/// The result of changing one member.
enum Scored {
    Refused,
    Same(f64),
    Changed(f64),
    Added(f64),
}

impl ApplyContext<'_> {
    pub(super) fn sorted_op(&mut self, key: &Key, op: Op) -> Result<Outcome, Refusal> {
        match op {
            Op::SortedAdd { members, rules } => {
                let held = self.held(key, Kind::SortedSet)?;
                let mut draft = Draft::of(held.fields()?);
                let (mut added, mut changed) = (0, 0);
                for (member, score) in members {
                    match draft.score(member, rules, |_| Ok(score))? {
                        Scored::Added(_) => added += 1,
                        Scored::Changed(_) => changed += 1,
                        Scored::Same(_) | Scored::Refused => {}
                    }
                }
                if added + changed > 0 {
                    let fields = draft.finish();
                    self.write_held(key, Kind::SortedSet, &held, fields, "zadd")?;
                }
                Ok(Outcome::Count(if rules.count_changed { added + changed } else { added }))
            }
            Op::SortedIncrement { member, by, rules } => {
                let held = self.held(key, Kind::SortedSet)?;
                let mut draft = Draft::of(held.fields()?);
                let sum = |old: f64| if (old + by).is_nan() { Err(Refusal::NotFinite) } else { Ok(old + by) };
                let score = match draft.score(member, rules, sum)? {
                    Scored::Refused => return Ok(Outcome::Nothing),
                    Scored::Same(score) => return Ok(Outcome::Score(score)),
                    Scored::Changed(score) | Scored::Added(score) => score,
                };
                let fields = draft.finish();
                self.write_held(key, Kind::SortedSet, &held, fields, "zincr")?;
                Ok(Outcome::Score(score))
            }
            Op::SortedRemove { members } => self.remove_members(key, Kind::SortedSet, &members, "zrem"),
            Op::SortedRemoveByScore { low, high } => {
                self.remove_ranked(key, "zremrangebyscore", Ranks { low, high, ..Ranks::ALL })
            }
            Op::SortedRemoveByRank { start, stop } => {
                self.remove_ranked(key, "zremrangebyrank", Ranks { start, stop, ..Ranks::ALL })
            }
            Op::SortedPop { count, highest } => self.pop(key, count, highest),
            _other => Err(Refusal::WrongKind),
        }
    }

    fn remove_ranked(&mut self, key: &Key, event: &'static str, ranks: Ranks) -> Result<Outcome, Refusal> {
        let held = self.held(key, Kind::SortedSet)?;
        let names: Vec<Box<[u8]>> = ranks.select(held.fields()?).into_iter().map(|(name, _)| name.into()).collect();
        self.remove_members(key, Kind::SortedSet, &names, event)
    }

    fn pop(&mut self, key: &Key, count: u64, highest: bool) -> Result<Outcome, Refusal> {
        let held = self.held(key, Kind::SortedSet)?;
        let mut members: Vec<_> = scored(held.fields()?).collect();
        let order = |left: &(&[u8], f64), right: &(&[u8], f64)| {
            if highest { by_score(right, left) } else { by_score(left, right) }
        };
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        if count < members.len() {
            // The first few of many members are found without sorting all.
            members.select_nth_unstable_by(count, order);
            members.truncate(count);
        }
        members.sort_unstable_by(order);
        let popped: Vec<(Box<[u8]>, f64)> = members.into_iter().map(|(name, score)| (name.into(), score)).collect();
        let names: Vec<Box<[u8]>> = popped.iter().map(|(name, _)| name.clone()).collect();
        self.remove_members(key, Kind::SortedSet, &names, if highest { "zpopmax" } else { "zpopmin" })?;
        Ok(Outcome::Scored(popped))
    }
}

/// The positions between two ranks of `length` members; negative ranks count from the end.
pub fn rank_range(start: i64, stop: i64, length: usize) -> std::ops::Range<usize> {
    let length = length as i64;
    let from_end = |rank: i64| if rank < 0 { rank.saturating_add(length) } else { rank };
    let (start, stop) = (from_end(start).max(0), from_end(stop).min(length - 1));
    if start > stop { 0..0 } else { start as usize..stop as usize + 1 }
}

/// Collects changes to a sorted set, so that many changes copy it only once.
struct Draft<'a> {
    held: &'a Fields,
    changed: BTreeMap<Box<[u8]>, f64>,
}

impl<'a> Draft<'a> {
    fn of(held: &'a Fields) -> Self {
        Self { held, changed: BTreeMap::new() }
    }

    /// Sets a member's score to the result of `score`, which gets the old score, or 0 for a new member.
    fn score(
        &mut self,
        member: Box<[u8]>,
        rules: ScoreRules,
        score: impl FnOnce(f64) -> Result<f64, Refusal>,
    ) -> Result<Scored, Refusal> {
        let old = self.changed.get(&member).copied().or_else(|| self.held.get(&member).map(decode_score));
        if !rules.condition.is_met(old.is_some()) {
            return Ok(Scored::Refused);
        }
        let new = score(old.unwrap_or(0.0))?;
        if new.is_nan() {
            return Err(Refusal::NotFloat);
        }
        if let Some(old) = old {
            if (rules.only_greater && new <= old) || (rules.only_less && new >= old) {
                return Ok(Scored::Refused);
            }
            if new == old {
                return Ok(Scored::Same(new));
            }
        }
        self.changed.insert(member, new);
        Ok(if old.is_some() { Scored::Changed(new) } else { Scored::Added(new) })
    }

    fn finish(self) -> Fields {
        let changed = self.changed.into_iter().map(|(member, score)| (member, encode_score(score)));
        self.held.with(&Fields::from_pairs(changed))
    }
}
