//! Sessions get another id, and at login a user with it.

use crate::{Client, Created, Error, Patch, SessionId};
use bytes::Bytes;
use sojourn_proto::sessions::v1;

impl Client {
    /// What a login of the user needs to know.
    pub(crate) async fn read_user(&self, user: &Bytes) -> Result<v1::ReadUserResponse, Error> {
        self.call(None, v1::ReadUserRequest { user: user.clone() }).await
    }

    /// Gives a session another id, a minted one if `new_id` is empty.
    pub(crate) async fn renamed(&self, id: &SessionId, new_id: Bytes) -> Result<Created, Error> {
        let made_at_ms = Some(self.now_ms());
        let message = v1::RenameRequest { id: id.to_wire(), new_id, made_at_ms, ..Default::default() };
        Ok(self.rename_by(id, |request| v1::RenameRequest { request: Some(request), ..message }).await?.0)
    }

    /// Gives a session a minted id and changes it in the same step. Also returns whether it was changed: regions that write for
    /// nodes of an earlier version only rename it.
    pub(crate) async fn renamed_with(&self, id: &SessionId, mut changes: Patch) -> Result<(Created, bool), Error> {
        self.prepare(&mut changes.set)?;
        self.rename_by(id, |request| changes.into_login(request, id, self.now_ms())).await
    }

    async fn rename_by(
        &self,
        id: &SessionId,
        message: impl FnOnce(v1::RequestId) -> v1::RenameRequest,
    ) -> Result<(Created, bool), Error> {
        let _writing = self.writing(id);
        let answer = self.write_to(id, message).await?;
        self.inner.tokens.end(id);
        self.inner.tokens.hear(&SessionId::from_wire(&answer.id), &answer.token);
        let changed = answer.changed;
        Ok((answer.into(), changed))
    }
}
