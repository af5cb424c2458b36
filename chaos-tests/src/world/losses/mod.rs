//! What the loss of a whole region does to what was acknowledged: all its nodes are killed at once under writes through it and
//! through others, others act for it, it comes back, what it wrote is settled, and it takes over again. Region after region.
//!
//! `geo` is for a namespace whose writes wait for another region: nothing that was acknowledged may ever be missing. `cut` is
//! for one whose writes do not: what is missing may be missing only as far as `sojourn region status` says, and once the
//! region is back every acknowledged value must be current or in the journal. Destroyed is destroyed in both.
//!
//! `frozen` kills nobody: the nodes of a region stand still until others act for it, and then go on as if nothing had been.

mod frozen;
mod judge;
mod load;
pub(crate) mod operator;
mod script;

use super::{Plan, Row};
use anyhow::Context;
pub(super) use frozen::frozen;
use script::Loss;
use sojourn_test_kit::cluster::Spec;

/// What is wanted of the writes that are lost with a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Writes wait for another region.
    Geo,
    /// They do not.
    Cut,
}

pub(super) fn geo(plan: &Plan) -> anyhow::Result<Vec<Row>> {
    let losses = lose_all(plan, Kind::Geo)?;
    let sum = |part: fn(&Loss) -> u64| losses.iter().map(part).sum::<u64>();
    let acknowledged = sum(|loss| loss.acknowledged);
    let what = format!("acknowledged writes lost with a region, of {acknowledged} that waited for another one");
    let lost = sum(|loss| loss.missing.count + loss.after.missing);
    let note = format!("all nodes killed under load {} times, each region in turn; {}", losses.len(), times(&losses)?);
    Ok(vec![Row::never(what, lost).note(note), revived(&losses)])
}

pub(super) fn cut(plan: &Plan) -> anyhow::Result<Vec<Row>> {
    let losses = lose_all(plan, Kind::Cut)?;
    let sum = |part: fn(&Loss) -> u64| losses.iter().map(part).sum::<u64>();
    let reported_s = longest(&losses, |loss| loss.missing.reported_ms as f64 / 1e3)?;
    let note = format!(
        "{} writes of {} were missing after {} losses; {}",
        sum(|loss| loss.missing.count),
        sum(|loss| loss.acknowledged),
        losses.len(),
        times(&losses)?
    );
    let counts = format!(
        "{} had arrived, {} merged, {} went on, {} in the journal",
        sum(|loss| loss.orphans.already_applied),
        sum(|loss| loss.orphans.merged),
        sum(|loss| loss.orphans.fast_forwarded),
        sum(|loss| loss.orphans.journaled)
    );
    let wrong: Vec<String> = losses.iter().filter_map(|loss| loss.wrong_counts.clone()).collect();
    let uncovered = sum(|loss| loss.missing.uncovered);
    let vanished = sum(|loss| loss.after.missing);
    Ok(vec![
        Row::new("the longest time that is reported as cut", reported_s, "s").note(note),
        Row::never("acknowledged writes missing that the reported cut does not cover", uncovered)
            .note(losses.iter().filter_map(|loss| loss.missing.example.clone()).collect::<Vec<_>>().join("; ")),
        Row::never("losses after whose return the counts do not add up", wrong.len() as u64)
            .note(std::iter::once(counts).chain(wrong).collect::<Vec<_>>().join("; ")),
        Row::never("acknowledged values neither current nor in the journal after the return", vanished),
        revived(&losses),
    ])
}

fn revived(losses: &[Loss]) -> Row {
    let revived = losses.iter().map(|loss| loss.missing.revived + loss.after.revived).sum();
    let destroyed: u64 = losses.iter().map(|loss| loss.destroyed).sum();
    Row::never("destroyed sessions that came back through loss and return", revived).note(format!("of {destroyed}"))
}

fn longest(losses: &[Loss], part: fn(&Loss) -> f64) -> anyhow::Result<f64> {
    losses.iter().map(part).reduce(f64::max).context("no region was lost")
}

/// How long the parts of a loss took at most.
fn times(losses: &[Loss]) -> anyhow::Result<String> {
    let (acting, settled) = (longest(losses, |loss| loss.acting_s)?, longest(losses, |loss| loss.settled_s)?);
    Ok(format!("at most {acting:.1} s until another acts, {settled:.1} s from the restart until all is settled"))
}

/// Loses each region in turn, as often as the plan says.
fn lose_all(plan: &Plan, kind: Kind) -> anyhow::Result<Vec<Loss>> {
    // All shards have sessions, so that each has a cut of its own.
    let shards = Spec::default().shards.to_string();
    let mut world = plan.start(vec![("region.spread", shards)])?;
    operator::prepare(&world, kind)?;
    let mut losses = Vec::new();
    for round in 0..plan.region_losses {
        let lost = script::lose(plan, &mut world, kind, round);
        losses.push(lost.with_context(|| format!("loss {} of {}\n{}", round + 1, plan.region_losses, world.tails()))?);
    }
    Ok(losses)
}
