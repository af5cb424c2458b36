//! Many calls on one stream: how their failures are told, and how much goes into one message.

use super::{MESSAGE_BYTES_MAX, v1};
use prost::Message;
use tonic::{Code, Status};

/// The size of a message from which on no further calls or replies are added to it, in bytes.
pub const BATCH_BYTES: usize = 64 << 10;

/// What a message may take beside its largest reply, in bytes.
const REST_BYTES: usize = BATCH_BYTES + (1 << 10);

/// Whether a call should be made on its own, so that others do not wait until all of it has been sent.
pub fn is_large(call: &v1::Call) -> bool {
    call.encoded_len() > BATCH_BYTES
}

/// The reply to the call `id`, and its size in bytes. Like a call on its own, one fails whose answer is too large for a message.
pub fn reply(id: u64, response: Result<v1::reply::Response, Status>) -> (v1::Reply, usize) {
    let reply = |response| v1::Reply { id, response: Some(response) };
    let replied = reply(response.unwrap_or_else(|status| failed(&status)));
    let bytes = replied.encoded_len();
    if bytes <= MESSAGE_BYTES_MAX - REST_BYTES {
        return (replied, bytes);
    }
    let text = format!("the response of {bytes} bytes exceeds the maximum message size: request fewer fields");
    let refused = reply(failed(&Status::out_of_range(text)));
    let bytes = refused.encoded_len();
    (refused, bytes)
}

fn failed(status: &Status) -> v1::reply::Response {
    let told = v1::RpcStatus::decode(status.details()).unwrap_or_default();
    let (code, message) = (status.code().into(), status.message().to_owned());
    v1::reply::Response::Failed(v1::RpcStatus { code, message, details: told.details })
}

/// The response in a reply.
///
/// # Errors
/// The status of a call that failed, as it would be for one on its own.
pub fn response(reply: Option<v1::reply::Response>) -> Result<v1::reply::Response, Status> {
    match reply {
        Some(v1::reply::Response::Failed(status)) => {
            let details = status.encode_to_vec();
            Err(Status::with_details(Code::from(status.code), status.message, details.into()))
        }
        Some(response) => Ok(response),
        None => Err(Status::internal("the node sent a response type that this version does not support")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sessions::{Failure, detail_of};

    fn told(status: Status) -> Status {
        let (reply, bytes) = reply(7, Err(status));
        assert_eq!((reply.id, bytes), (7, reply.encoded_len()));
        response(reply.response).expect_err("it failed")
    }

    #[test]
    fn failures_say_what_they_say_of_calls_on_their_own() {
        for alone in [Status::from(Failure::Stopping), Status::permission_denied("may only read")] {
            let told = told(alone.clone());
            assert_eq!((told.code(), told.message()), (alone.code(), alone.message()));
            assert_eq!(detail_of(&told), detail_of(&alone));
        }
    }

    #[test]
    fn an_answer_that_no_message_can_carry_fails_alone() {
        let value = vec![0; MESSAGE_BYTES_MAX].into();
        let fields = vec![v1::Field { name: b"a".as_slice().into(), value }];
        let session = Some(v1::Session { fields, ..v1::Session::default() });
        let got = v1::reply::Response::Get(v1::GetResponse { session, ..v1::GetResponse::default() });
        let (reply, bytes) = reply(1, Ok(got));
        assert!(bytes < 1_000);
        assert_eq!(response(reply.response).expect_err("too large").code(), Code::OutOfRange);
    }
}
