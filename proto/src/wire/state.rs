//! The binary form of a snapshot's contents besides the records.

use super::{Reader, Wire, WireError, Writer};
use crate::{wire_enum, wire_struct};
use sojourn_core::{
    duties::{CopiedUpTo, ShardReport, WriteGroup},
    state::{
        Answers, Arrival, Cleared, Cutoff, Departure, Footprint, HeldKeys, Lacking, Meanwhile, Meta, Moves, Receipt,
        Remembered, Revocation, Right, SenderAnswers, Tombs, Transaction, Usage, UserRevocation,
    },
    tombstones::Collectable,
};

wire_struct!(Remembered { slot, given_ms, outcome, @13 holds, @14 footprint });
wire_struct!(Footprint { region, keys });
wire_struct!(Receipt { request, outcome, footprint });
wire_struct!(Transaction { slot, stamp, written, read });
wire_struct!(WriteGroup { records, transactions, receipts });
wire_enum!(HeldKeys { 0 => Slot, 1 => Hash[hash], 2 => None });
wire_struct!(SenderAnswers { settled, heard_ms, answers });
wire_struct!(Answers { origins, swept, clock_ms });
wire_struct!(Departure { to, replace, rules, version, since, view, @4 meanwhile });
wire_enum!(Meanwhile { 0 => Nothing, 1 => Replaced, 2 => Destroyed, @14 3 => LoggedOutElsewhere });
wire_struct!(Arrival { version, arrived, slot, @4 incarnation });
wire_struct!(Moves { departures, arrivals, closed });
wire_struct!(Right { epoch, acts, former, missing_since });
wire_struct!(Collectable { epoch, through });
wire_struct!(Tombs { count, swept, waiting, collectable, @4 due });
wire_struct!(Lacking { slots, held });
wire_struct!(Usage { sessions, bytes });
wire_struct!(CopiedUpTo { stamp, index });
wire_struct!(ShardReport {
    stamp,
    index,
    feed,
    rights,
    adopted,
    @4 is_leased,
    followed,
    slots_changed_at,
    has_moved,
    is_parted,
    lags_behind,
    logged_up_to,
    ages_ms,
    tombs,
    homes,
    @11 residency,
    @11 strays,
    @12 copied,
    @14 recipients,
});

impl Wire for Revocation {
    /// The first release had only a number for each user: the epoch.
    fn put(&self, out: &mut Writer) {
        let Self { base, counts, until, is_settled, erased_at, cutoff, logouts } = self;
        if !out.has(4) {
            return self.epoch().put(out);
        }
        base.put(out);
        counts.put(out);
        until.put(out);
        is_settled.put(out);
        // A region that still writes format 12 applies the revocation, and learns of the erasure after its upgrade.
        crate::put_field!(out, erased_at, 13);
        crate::put_field!(out, cutoff, 14);
        crate::put_field!(out, logouts, 15);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let base = u64::take(input)?;
        if !input.has(4) {
            return Ok(Self { base, ..Self::default() });
        }
        Ok(Self {
            base,
            counts: Wire::take(input)?,
            until: Wire::take(input)?,
            is_settled: Wire::take(input)?,
            erased_at: crate::take_field!(input, 13),
            cutoff: crate::take_field!(input, 14),
            logouts: crate::take_field!(input, 15),
        })
    }
}

wire_struct!(Cutoff { before, spared });
wire_struct!(UserRevocation { namespace, user, revocation });
wire_struct!(Cleared { epoch, before, arrived });
wire_struct!(Meta {
    region,
    rights,
    adopted,
    swept,
    swept_at,
    last_stamp,
    sequences,
    revocations,
    answers,
    moves,
    followed,
    unfollowed,
    holds,
    belongings,
    @4 given,
    @11 residency,
    @11 residency_as_of,
    @12 outbox,
    @12 clears,
    @12 copied,
    @14 transactions,
    @14 recipients,
});
