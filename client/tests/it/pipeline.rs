//! Many calls on one stream, sent without the client crate's help.

use crate::{
    raw::{bytes, client, request},
    region::shared,
};
use futures::{StreamExt, stream};
use sojourn_core::policy::Policy;
use sojourn_proto::sessions::{
    pipeline::response,
    v1::{self, call::Request, reply::Response},
};
use tonic::{Code, Status};

/// Sends calls in messages of two, and returns the answers in the order of the calls.
async fn exchange(calls: Vec<v1::Call>) -> Vec<Result<Response, Status>> {
    let region = shared().await;
    region.create_namespace("pipeline", Policy::default()).await;
    let calls = calls.into_iter().enumerate().map(|(at, call)| v1::Call { id: at as u64, ..call });
    let calls: Vec<v1::Call> = calls.collect();
    let messages: Vec<_> = calls.chunks(2).map(|calls| v1::PipelineRequest { calls: calls.to_vec() }).collect();
    let stream = client(region, 0).await.pipeline(request("pipeline", stream::iter(messages))).await.expect("taken");
    let answers: Vec<v1::PipelineResponse> =
        stream.into_inner().map(|answer| answer.expect("an answer")).collect().await;
    assert!(answers[0].replies.is_empty() && answers.iter().all(|answer| answer.clock_ms > 0));
    let mut replies: Vec<v1::Reply> = answers.into_iter().flat_map(|answer| answer.replies).collect();
    replies.sort_by_key(|reply| reply.id);
    assert!(replies.iter().map(|reply| reply.id).eq(0..calls.len() as u64), "one each");
    replies.into_iter().map(|reply| response(reply.response)).collect()
}

fn call(request: Request) -> v1::Call {
    v1::Call { request: Some(request), ..v1::Call::default() }
}

fn create(id: &str) -> v1::Call {
    call(Request::Create(Box::new(v1::CreateRequest { id: bytes(id), ..v1::CreateRequest::default() })))
}

fn patch(id: &str) -> v1::Call {
    let set = vec![v1::Field { name: bytes("a"), value: bytes("1") }];
    call(Request::Patch(Box::new(v1::PatchRequest { id: bytes(id), set, ..v1::PatchRequest::default() })))
}

fn get(id: &str) -> v1::Call {
    call(Request::Get(Box::new(v1::GetRequest { id: bytes(id), ..v1::GetRequest::default() })))
}

#[tokio::test]
async fn each_call_of_a_stream_is_handled_for_itself() {
    for created in exchange((0..300).map(|id| create(&id.to_string())).collect()).await {
        assert!(matches!(created, Ok(Response::Create(_))), "{created:?}");
    }
    let late = v1::Call { clock_ms: 1, ..patch("0") };
    let answers = exchange(vec![get("0"), get(""), patch("never was"), late, v1::Call::default(), patch("1")]).await;
    assert!(matches!(&answers[0], Ok(Response::Get(got)) if got.session.is_some()), "{:?}", answers[0]);
    let codes = answers[1..5].iter().map(|answer| answer.as_ref().expect_err("refused").code());
    let expected = [Code::InvalidArgument, Code::NotFound, Code::DeadlineExceeded, Code::Unimplemented];
    assert_eq!(codes.collect::<Vec<_>>(), expected);
    assert!(matches!(answers[5], Ok(Response::Write(_))), "{:?}", answers[5]);
    let Ok(Response::Get(got)) = &exchange(vec![get("0")]).await[0] else { panic!("no answer") };
    assert_eq!(got.session.as_ref().map(|session| session.fields.len()), Some(0), "what was late is not done");
}
