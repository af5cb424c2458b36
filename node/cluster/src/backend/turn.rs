//! An advisory lock on a slot: see [`Backend::turn`](super::Backend::turn).

use std::time::Duration;
use tokio::time::Instant;

/// How long a turn lasts at most: as long as a script may compute. Others wait this long for a node that hangs.
pub(crate) const TURN_TIME_MAX: Duration = Duration::from_secs(1);

/// The turn of one client of a node. It ends when this is dropped.
pub struct Turn {
    ends_at: Instant,
    _held: Box<dyn Send + Sync>,
}

impl Turn {
    pub(crate) fn new(held: impl Send + Sync + 'static) -> Self {
        Self { ends_at: Instant::now() + TURN_TIME_MAX, _held: Box::new(held) }
    }

    /// Whether it has lasted so long that it is somebody else's turn.
    pub fn is_over(&self) -> bool {
        Instant::now() >= self.ends_at
    }
}
