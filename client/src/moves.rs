//! Gives a session another home region.

use crate::{Client, Error, SessionId, calls::unavailable, clock::boot_time, error::Meaning};
use sojourn_proto::sessions::v1;
use std::time::Duration;

/// The pause before a session is asked again to move.
const BUSY_PAUSE: Duration = Duration::from_millis(200);

impl Client {
    /// Changes a session's home region. Returns `false` if `region` already was its home. With data residency, a
    /// session moves only within its area; see [`Client::move_out_of_area`].
    ///
    /// # Errors
    /// [`Error::Gone`]. [`Error::Refused`] if the region does not exist or may not store the session.
    /// [`Error::Unavailable`] also while another client could still retry a write in the session's slot: until that
    /// client's next write, or for five minutes.
    pub async fn move_session(&self, id: &SessionId, region: &str) -> Result<bool, Error> {
        self.moved(id, region, false).await
    }

    /// Like [`Client::move_session`], but can also move a session to another residency area. The node that receives the
    /// call records it in its audit log.
    ///
    /// # Errors
    /// As [`Client::move_session`].
    pub async fn move_out_of_area(&self, id: &SessionId, region: &str) -> Result<bool, Error> {
        self.moved(id, region, true).await
    }

    async fn moved(&self, id: &SessionId, region: &str, leave_area: bool) -> Result<bool, Error> {
        let (_writing, began, mut tries) = (self.writing(id), boot_time(), 0);
        loop {
            tries += 1;
            let ticket = self.inner.requests.begin();
            let (request, region) = (Some(ticket.id), region.to_owned());
            let message = v1::MoveSessionRequest { request, id: id.to_wire(), region, leave_area };
            match self.write(&ticket, id.slot(), message).await {
                Ok(answer) => {
                    self.inner.tokens.hear(id, &answer.token);
                    return Ok(answer.moved);
                }
                Err((_, Meaning::Busy)) => drop(ticket),
                Err((error, _)) => return Err(error),
            }
            let waited = boot_time().saturating_sub(began);
            if waited + BUSY_PAUSE >= self.deadline() {
                return Err(unavailable(
                    waited,
                    tries,
                    "cannot move the session yet: another client may still retry a write in its slot",
                ));
            }
            tokio::time::sleep(BUSY_PAUSE).await;
        }
    }
}
