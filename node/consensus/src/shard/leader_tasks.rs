//! Commands that a shard's leader proposes on its own as time passes.
//!
//! It ends sessions whose deadline has passed, unless it knows a later deadline, which it logs instead. It also logs
//! deadlines that a changed policy no longer allows in memory, and destroys the remaining sessions of revoked users.

use super::{Sessions, WriteBatch};
use sojourn_core::{Command, Key, Op, Record, RegionId, Stamp, state::ENDED_PER_APPLY_MAX};

/// How many overdue sessions one entry handles.
const DUE_MAX: usize = 512;

impl Sessions {
    /// The commands that are due at `now`, if any, and whether there are more. No session of the `spared` home regions expires.
    pub(super) fn due_commands(&self, now: Stamp, spared: &[RegionId]) -> Option<(WriteBatch, bool)> {
        let (mut commands, (mut keys, has_more_touches)) = (Vec::new(), self.touches.tend(&self.state));
        let known = self.touches.known();
        let state = self.state.read();
        let due = state.due(now, DUE_MAX);
        let more = has_more_touches || due.len() == DUE_MAX;
        for (key, record) in due {
            match known.deadline(now, &state, &key, &record) {
                Some(later) if later > now && record.absolute_deadline > now => keys.push(key),
                _ if spared.contains(&record.home) => {}
                Some(_) | None => commands.push(expire(key, &record, now)),
            }
        }
        let leftovers = state.leftovers().next().map(|(namespace, user, epoch)| {
            let op = Op::Revoke { user: user.into(), epoch, count_max: ENDED_PER_APPLY_MAX };
            // The command needs a key for its namespace; the id does not matter.
            Key::new(namespace, b"revoke").map(|key| Command::internal(key, op))
        });
        let more = more || leftovers.is_some();
        commands.extend(leftovers.and_then(Result::ok));
        let nothing = commands.is_empty() && keys.is_empty();
        (!nothing).then(|| (WriteBatch::new(&commands).absorbing(&keys), more))
    }
}

/// Ends a session that is overdue at `now` according to everything the leader knows.
pub fn expire(key: Key, record: &Record, now: Stamp) -> Command {
    Command::internal(key, Op::Expire { version: record.version, deadline: now })
}
