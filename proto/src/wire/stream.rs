//! The binary form of the changes that shards of different regions send each other.

use super::{Reader, Wire, WireError, Writer};
use crate::{wire_enum, wire_struct};
use sojourn_core::{
    Slot, SlotSet,
    change_feed::FeedCursor,
    change_stream::{Absorbed, Copying, Piece, Progress, Source, Span},
    digest::SlotDigest,
    session::Edit,
};

impl Wire for SlotSet {
    fn put(&self, out: &mut Writer) {
        self.to_vec().put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Vec::<(Slot, Slot)>::take(input).map(Self::of)
    }
}

wire_struct!(FeedCursor { feed, index });
wire_struct!(Source { region, shard });
wire_struct!(Copying { begin, after, held, slots });
wire_struct!(Progress { cursor, slots, as_of, complete_until, copying });
wire_struct!(SlotDigest { slot, sequence, sum });
wire_struct!(Edit { set, removed, checksum });
wire_struct!(Span { after, until, slots });
wire_enum!(Piece {
    0 => Changes { after, next, records, @12 edits, turned },
    1 => Page { asked, begin, span, homes, replaces, records, elsewhere, held },
    2 => Held { asked, home, epoch, records, @12 edits },
    3 => Bounded { slots },
});
wire_struct!(Absorbed { source, as_of, believed, @12 unreconciled, piece, @14 receipts });
