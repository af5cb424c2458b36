//! `sojourn cluster move-slots` and `spread`: move slots between shards while they are in use.

use super::{
    client::Client,
    consent::{ConsentArgs, PlanArgs},
    follow::{FollowArgs, Progress},
    output::{self, counted, table},
};
use clap::Args;
use sojourn_admin::{
    api::{MoveSlots, Rebalance, ShardSlots, SlotMove, SlotsPlan, SlotsWanted, SpreadSlots, StopSlots},
    operations,
};

/// The arguments of `move-slots`.
#[derive(Debug, Args)]
pub struct MoveSlotsArgs {
    /// Source shard number
    #[arg(long, value_name = "SHARD", required_unless_present = "stop")]
    from: Option<u32>,
    /// Target shard number
    #[arg(long, value_name = "SHARD", required_unless_present = "stop")]
    to: Option<u32>,
    /// Slot range, such as 0-4095, or a single slot
    #[arg(long, value_name = "FIRST-LAST", value_parser = range, required_unless_present = "stop")]
    slots: Option<(u16, u16)>,
    /// Cancel the move with this number; slots that have not moved yet stay on the source shard
    #[arg(long, value_name = "MOVE", conflicts_with_all = ["from", "to", "slots", "dry_run"])]
    stop: Option<u64>,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

fn range(text: &str) -> Result<(u16, u16), String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let numbers = first.parse().ok().zip(last.parse().ok());
    let told = |(first, last): &(u16, u16)| first <= last && *last < sojourn_core::ids::SLOTS;
    numbers.filter(told).ok_or_else(|| "give a range of slots between 0 and 16383, such as 0-4095".to_owned())
}

/// Requests a move of slots, or shows what it would change.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(client: &Client, args: MoveSlotsArgs) -> anyhow::Result<()> {
    let MoveSlotsArgs { from, to, slots, stop, plan, consent, follow } = args;
    if let Some(number) = stop {
        client.call(operations::stop_slot_move(&StopSlots { number })).await?;
        return output::print(&format!(
            "Move {number} was cancelled; slots that have already moved stay on the target shard\n"
        ));
    }
    // Clap requires all three unless `--stop` is given.
    let (from, to) = (from.unwrap_or_default(), to.unwrap_or_default());
    let (first, last) = slots.unwrap_or_default();
    let wanted = MoveSlots { from, to, first, last };
    let shards = client.call(operations::plan_slot_move(&wanted)).await?;
    if plan.dry_run {
        return plan.print(&shards, page);
    }
    consent.ask(&foreseen(&shards))?;
    let SlotsWanted { number } = client.call(operations::move_slots(&wanted)).await?;
    output::print(&format!(
        "Started move {number}: slots {first} to {last} from shard {from} to shard {to}. `sojourn cluster status \
         --watch` shows the progress, and `sojourn cluster rebalance --pause` pauses it.\n"
    ))?;
    follow_moves(client, follow, |one| one.number == number).await
}

/// Waits until these moves are over.
pub(super) async fn follow_moves(
    client: &Client,
    follow: FollowArgs,
    which: impl Fn(&SlotMove) -> bool,
) -> anyhow::Result<()> {
    let look = async |client: &Client| {
        let mut moves = client.call(operations::get_rebalance()).await?;
        moves.slot_moves.retain(&which);
        Ok(progress(&moves))
    };
    follow.run(client, look).await
}

fn progress(Rebalance { paused, slot_moves, .. }: &Rebalance) -> Progress {
    let of: u64 = slot_moves.iter().map(|one| u64::from(one.slots)).sum();
    let left: u64 = slot_moves.iter().map(|one| u64::from(one.left)).sum();
    if left == 0 {
        return Progress::Over("no slots left to move".to_owned());
    }
    let why = match (paused, slot_moves.iter().any(|one| one.waits)) {
        (true, _) => "; rebalancing is paused, continue with `sojourn cluster rebalance --resume`",
        (false, true) => "; waiting until every region is primary for its own sessions (`sojourn region status`)",
        (false, false) => "",
    };
    Progress::Going { done: of - left, of, what: format!("{} left to move{why}", counted(left, "slot")) }
}

/// The arguments of `spread`.
#[derive(Clone, Copy, Debug, Args)]
pub struct SpreadArgs {
    /// Number of shards that share the slots; each remaining shard keeps a single slot
    #[arg(long, value_name = "SHARDS")]
    over: u32,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

/// Distributes the slots over more or fewer shards, or shows what that would change.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn spread(client: &Client, args: SpreadArgs) -> anyhow::Result<()> {
    let SpreadArgs { over, plan, consent, follow } = args;
    let wanted = SpreadSlots { over };
    let shards = client.call(operations::plan_slot_spread(&wanted)).await?;
    if plan.dry_run {
        return plan.print(&shards, page);
    }
    if shards.shards.iter().all(|ShardSlots { now, then, .. }| now == then) {
        return output::print("The slots are already spread this way.\n");
    }
    consent.ask(&foreseen(&shards))?;
    client.call(operations::spread_slots(&wanted)).await?;
    output::print(
        "Started moving slots. `sojourn cluster status --watch` shows the progress, and `sojourn cluster rebalance \
         --pause` pauses it.\n",
    )?;
    follow_moves(client, follow, |_| true).await
}

/// What a move of slots does.
pub(super) fn foreseen(plan: &SlotsPlan) -> String {
    let moved: u32 = plan.shards.iter().map(|shard| shard.now.saturating_sub(shard.then)).sum();
    let share = f64::from(moved) * 100.0 / f64::from(sojourn_core::ids::SLOTS);
    format!(
        "{}\n{} will move, with about {share:.0}% of the sessions. Sessions remain available throughout.\n",
        page(plan),
        counted(u64::from(moved), "slot")
    )
}

fn page(SlotsPlan { shards }: &SlotsPlan) -> String {
    let columns = [">SHARD", ">SLOTS NOW", ">THEN"];
    let row = |ShardSlots { shard, now, then }: &ShardSlots| vec![shard.to_string(), now.to_string(), then.to_string()];
    table(&columns, shards.iter().map(row))
}

/// One line for each move that is under way or waiting.
pub(super) fn moves(moves: &[SlotMove]) -> String {
    let line = |SlotMove { number, from, to, slots, left, stopped, waits }: &SlotMove| {
        let why = match (stopped, waits) {
            (true, _) => "; cancelled, the rest will not move",
            (false, true) => {
                "; the rest wait until every region is primary for its own sessions (`sojourn region status`)"
            }
            (false, false) => "",
        };
        format!("Slot move {number} from shard {from} to shard {to}: {} of {slots} moved{why}\n", slots - left)
    };
    moves.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_its_ends_in_order_and_within_bounds() {
        assert_eq!(range("0-4095"), Ok((0, 4_095)));
        assert_eq!(range("7"), Ok((7, 7)));
        for bad in ["", "-", "5-4", "0-16384", "a-b", "1-2-3"] {
            assert!(range(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_move_says_how_far_it_is() {
        let one = SlotMove { number: 3, from: 0, to: 1, slots: 10, left: 4, stopped: true, waits: true };
        let text = "Slot move 3 from shard 0 to shard 1: 6 of 10 moved; cancelled, the rest will not move\n";
        assert_eq!(moves(std::slice::from_ref(&one)), text);
        let waiting = moves(&[SlotMove { stopped: false, ..one }]);
        assert!(waiting.ends_with(
            "moved; the rest wait until every region is primary for its own sessions (`sojourn region status`)\n"
        ));
        let plan = SlotsPlan { shards: vec![ShardSlots { shard: 0, now: 4_096, then: 0 }] };
        assert!(page(&plan).contains("    0       4096     0"), "{}", page(&plan));
        assert!(foreseen(&plan).ends_with(
            "\n4096 slots will move, with about 25% of the sessions. Sessions remain available throughout.\n"
        ));
    }

    #[test]
    fn slots_are_on_their_way_until_none_is_left() {
        let one = |left| SlotMove { number: 3, from: 0, to: 1, slots: 10, left, stopped: false, waits: false };
        let moves = |slot_moves, paused| Rebalance { paused, slot_moves, ..Rebalance::default() };
        let going = |what: &str| Progress::Going { done: 12, of: 20, what: what.to_owned() };
        assert_eq!(progress(&moves(vec![one(0), one(8)], false)), going("8 slots left to move"));
        let held = "8 slots left to move; rebalancing is paused, continue with `sojourn cluster rebalance --resume`";
        assert_eq!(progress(&moves(vec![one(0), one(8)], true)), going(held));
        assert_eq!(progress(&moves(Vec::new(), false)), Progress::Over("no slots left to move".to_owned()));
    }
}
