//! Moves a session to another home region.

use super::{
    Answer, Body, HttpError, Node,
    control::{named, world},
    sessions::audit,
};
use crate::api::{MoveSession, MovedSession};
use axum::{Json, http::StatusCode};
use sojourn_cluster::{
    admin::session_move::{Moved, NotMoved},
    backend::Unavailable,
};
use sojourn_core::{
    Key, Refusal, RegionId, Slot,
    control::{ControlState, Region},
};
use sojourn_gateway::notation::unescape;

pub async fn move_session(node: Node, Body(body): Body<MoveSession>) -> Answer<MovedSession> {
    let MoveSession { namespace, id, to, leave_area } = body;
    let (id, namespace) = (unescape(&id), node.namespace(&namespace)?);
    let key = Key::new(namespace.id, &id)?;
    let (_, state) = world(&node)?;
    let to = named(&state, &to)?;
    check(&state, to, key.slot())?;
    let leaving = if leave_area { " (may leave its area)" } else { "" };
    audit(&node, &namespace, &id, &format!("moved to region {}{leaving}", to.name));
    match node.admin.operator.move_session(key, to.id, leave_area).await {
        Ok(moved) => Ok(Json(MovedSession { moved: moved == Moved::Arrived })),
        Err(error) => Err(refused(&state, &to.name, error)),
    }
}

/// Checks whether a region accepts sessions.
fn check(state: &ControlState, to: &Region, slot: Slot) -> Result<(), HttpError> {
    let name = &to.name;
    let refuse = |error: String, mend: &str| Err(HttpError::new(StatusCode::CONFLICT, &error, mend));
    if to.draining {
        let mend = format!("choose another region, or stop the drain with `sojourn region drain {name} --undo`");
        return refuse(format!("region {name} is being drained and does not accept sessions"), &mend);
    }
    if state.acting(to.id, slot).is_none_or(|acting| acting.region != to.id) {
        let error = format!("region {name} is not currently primary for its own sessions");
        return refuse(error, "`sojourn region status` shows the acting primary; wait, or choose another region");
    }
    Ok(())
}

fn refused(state: &ControlState, to: &str, error: NotMoved) -> HttpError {
    match error {
        NotMoved::Gone => {
            let mend = "use --namespace if it is in another namespace; `sojourn session list --show-ids` lists ids";
            HttpError::new(StatusCode::NOT_FOUND, &error.to_string(), mend)
        }
        NotMoved::Busy => {
            let mend = "try again shortly; an idle client blocks the move for at most five minutes";
            HttpError::new(StatusCode::CONFLICT, &error.to_string(), mend)
        }
        NotMoved::ResidencyChanging | NotMoved::Migrating => {
            HttpError::new(StatusCode::CONFLICT, &error.to_string(), "")
        }
        NotMoved::OnItsWay(_) => {
            let error = format!("the move is still in progress: region {to} has not received the session yet");
            let mend = "it completes once the regions can reach each other (see `sojourn region status`); it is safe \
                        to try again";
            HttpError::new(StatusCode::SERVICE_UNAVAILABLE, &error, mend)
        }
        NotMoved::Unavailable(Unavailable::HomeAway { region, .. }) => {
            let name =
                state.regions.get(&RegionId(region)).map_or_else(|| region.to_string(), |known| known.name.clone());
            let error = format!("region {name} is unreachable, and this move needs its confirmation");
            let mend = format!("try again when {name} is back, or after `sojourn region failover {name}`");
            HttpError::new(StatusCode::SERVICE_UNAVAILABLE, &error, &mend)
        }
        NotMoved::Refused(Refusal::Stays) => {
            let error = format!(
                "data residency pins this namespace's sessions to their area, and region {to} is in another area"
            );
            HttpError::new(
                StatusCode::CONFLICT,
                &error,
                "choose a region in the session's area, or add --leave-area to move it out",
            )
        }
        NotMoved::Refused(refusal) => refusal.into(),
        NotMoved::Unavailable(error) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{
        NodeId, RegionId,
        control::{Cause, ControlCommand, sample_world},
    };

    fn says(state: &ControlState, to: &str) -> Result<(), String> {
        let to = named(state, to).map_err(|refused| format!("{refused:?}"))?;
        check(state, to, Slot::default()).map_err(|refused| format!("{refused:?}"))
    }

    #[test]
    fn a_region_that_takes_no_sessions_is_told_with_the_reason() {
        let mut state = sample_world(ControlState::default(), &["na", "eu", "apac"], Some(NodeId(1)));
        assert_eq!(says(&state, "eu"), Ok(()));
        let has = |said: Result<(), String>, text: &str| said.is_err_and(|said| said.contains(text));
        assert!(has(says(&state, "sa"), "its regions are na, eu, apac"));
        state.apply(ControlCommand::Drain { region: RegionId(1), draining: true });
        assert!(has(says(&state, "eu"), "sojourn region drain eu --undo"));
        let cause = Cause::Operator { force: true };
        state.apply(ControlCommand::Fence { region: RegionId(0), cause, at: 5 });
        assert!(has(says(&state, "na"), "is not currently primary for its own sessions"));
    }

    #[test]
    fn who_would_take_a_session_out_of_its_area_is_told_the_flag() {
        let said = format!("{:?}", refused(&ControlState::default(), "na", NotMoved::Refused(Refusal::Stays)));
        assert!(said.contains("region na is in another") && said.contains("--leave-area"), "{said}");
    }
}
