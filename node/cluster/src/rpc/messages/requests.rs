//! Which requests a node may still repeat.

use sojourn_proto::wire_struct;

/// The open requests of one origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenRequests {
    /// The sender.
    pub origin: u64,
    /// Their sequence numbers, ascending. The last one stands for all higher ones too.
    pub open: Vec<u64>,
}

wire_struct!(OpenRequests { origin, open });

impl OpenRequests {
    /// From an origin and its lowest open sequence number, which is all that format 12 tells.
    pub fn from_settled((origin, settled): (u64, u64)) -> Self {
        Self { origin, open: vec![settled] }
    }

    /// The reverse.
    pub fn settled(&self) -> (u64, u64) {
        (self.origin, self.open.first().copied().unwrap_or_default())
    }
}
