//! Gives a session another home region because its application asks for it.
//!
//! A session leaves only when no answer in its slot may be asked for again. An application has mostly just written it, so the step
//! is a write under the application's own request id, which settles its earlier ones.

use super::{Api, NamespaceScope};
use sojourn_core::{Command, Op, Outcome, Refusal, RegionId, Request, Slot, Token, policy::Stay};
use sojourn_proto::sessions::{Failure, Malformed, answers::Moved, calls::MoveSession};

impl Api {
    /// Has the session's home give it away.
    ///
    /// # Errors
    /// The session is gone or may not leave its area, the region takes no sessions, or a write in its slot may still be repeated.
    pub async fn move_session(&self, scope: &NamespaceScope<'_>, call: MoveSession) -> Result<Moved, Failure> {
        let MoveSession { request, id, region, leaves_area } = call;
        let key = scope.key(&id)?.0;
        if scope.policy().moving.migration.is_some() {
            let text = "the namespace is being migrated from another store: sessions cannot be rehomed until the migration \
                 has finished";
            return Err(Malformed(text.to_owned()).into());
        }
        let to = self.destination(&region, key.slot()).map_err(Malformed)?;
        let leaves_area = leaves_area && scope.policy().stay == Stay::Area;
        let request = request.map_or_else(Request::default, |request| scope.scoped(request, self.backend.now_ms()));
        let command = Command { request, ..Command::internal(key, Op::Release { to, leaves_area }) };
        match self.backend.write_one(command).await? {
            Outcome::Written { incarnation, version, .. } => {
                Ok(Moved(Some(Token { incarnation, version, ended: false })))
            }
            Outcome::Nothing => Ok(Moved(None)),
            Outcome::Refused(Refusal::Busy) => Err(Failure::Busy),
            Outcome::Refused(Refusal::Stays) => {
                let mend = "choose a region in the session's area, or allow it to leave with `leave_area`";
                Err(Malformed(format!(
                    "data residency pins the session to its area, and region {region} is in another area: {mend}"
                ))
                .into())
            }
            Outcome::Refused(refusal) => Err(refusal.into()),
            _other => Err(Failure::RequestReused),
        }
    }

    /// The region with this name, or why it takes no sessions.
    fn destination(&self, name: &str, slot: Slot) -> Result<RegionId, String> {
        let unknown = |names: &str| format!("the cluster has no region with that name; its regions are {names}");
        let Some(world) = self.backend.world() else {
            let here = self.backend.region();
            return if here.name == name { Ok(here.region) } else { Err(unknown(&here.name)) };
        };
        let Some(to) = world.members().find(|region| region.name == name) else {
            return Err(unknown(&Vec::from_iter(world.members().map(|region| &*region.name)).join(", ")));
        };
        if to.draining {
            return Err(format!("region {name} is being drained: choose another region"));
        }
        if world.acting(to.id, slot).is_none_or(|acting| acting.region != to.id) {
            return Err(format!(
                "region {name} is not currently the primary for its own sessions: wait, or choose another region"
            ));
        }
        Ok(to.id)
    }
}
