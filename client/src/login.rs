//! Sessions get another id, and at login a user with it.

use crate::{Client, Created, Error, Patch, SessionId, calls::plain, client::slot_of};
use bytes::Bytes;
use sojourn_proto::sessions::v1;

impl Client {
    /// What a login of the user needs to know.
    pub(crate) async fn read_user(&self, user: &Bytes) -> Result<v1::ReadUserResponse, Error> {
        self.call(None, v1::ReadUserRequest { user: user.clone() }).await
    }

    /// Gives a session another id, a minted one if `new_id` is empty.
    pub(crate) async fn renamed(&self, id: &SessionId, new_id: Bytes) -> Result<Created, Error> {
        let _writing = self.near_cache().map(|cache| cache.writing(id));
        let ticket = self.inner().requests.begin();
        let (request, made_at_ms) = (Some(ticket.id), Some(self.now_ms()));
        let message = v1::RenameRequest { request, id: id.to_wire(), new_id, made_at_ms, ..Default::default() };
        let answer = self.write(&ticket, slot_of(id), message).await.map_err(plain)?;
        Ok(self.now_named(id, answer))
    }

    /// Gives a session a minted id and changes it in the same step. Also returns whether it was changed: regions that write for
    /// nodes of an earlier version only rename it.
    pub(crate) async fn renamed_with(&self, id: &SessionId, mut changes: Patch) -> Result<(Created, bool), Error> {
        self.prepare(changes.fields())?;
        let _writing = self.near_cache().map(|cache| cache.writing(id));
        let ticket = self.inner().requests.begin();
        let message = changes.into_login(ticket.id, id, self.now_ms());
        match self.write(&ticket, slot_of(id), message).await {
            Ok(answer) => {
                let changed = answer.changed;
                Ok((self.now_named(id, answer), changed))
            }
            Err(failed) => Err(self.explained(id, failed).await),
        }
    }

    fn now_named(&self, old: &SessionId, answer: v1::RenameResponse) -> Created {
        let tokens = &self.inner().tokens;
        tokens.end(old);
        tokens.hear(&SessionId::from_wire(&answer.id), &answer.token);
        answer.into()
    }
}
