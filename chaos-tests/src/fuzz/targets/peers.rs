//! What nodes receive from each other: the greeting, then frames of calls.

use super::{
    Corpus, Target,
    grown::{grown, grown_postcard},
};
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use openraft::raft::TransferLeaderRequest;
use serde::{Serialize, de::DeserializeOwned};
use sojourn_cluster::rpc::{
    forwarding::{decode_answer, encode_answer, take_u32, take_vote, vote_head},
    local,
};
use sojourn_consensus::{
    peers::{
        Greeting,
        frame::{self, Kind, Message},
        links, read_message, take_frame,
    },
    raft::{
        LogEntry, LogId, PieceHead, SentVoteRequest, Types, Vote, decode_append, decode_entry, encode_entry, service,
    },
    shard::WriteBatch,
};
use sojourn_core::{Answer, Command, NodeId, Query};
use sojourn_proto::wire::{FORMAT_VERSION, decode_all, encode};

const READ: u8 = local::READ.number;
const WRITE: u8 = local::WRITE.number;

pub const TARGETS: &[Target] = &[
    Target::new("greeting", "the first message on a connection between nodes", greetings, greet),
    Target::new("frames", "frames between nodes, and the calls of Raft, writes and reads in them", frames, receive)
        .taking(8 << 20),
    Target::new("detours", "what regions tell each other to go around a cut link", detours, take_detour),
];

fn written<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).unwrap_or_default()
}

/// Reads a value, and panics unless it is the same after it was written and read again.
fn read_postcard<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let Ok(value) = postcard::from_bytes::<T>(bytes) else { return false };
    assert_comes_back(&value);
    true
}

fn assert_comes_back<T: Serialize + DeserializeOwned>(value: &T) {
    let bytes = written(value);
    let again = postcard::from_bytes::<T>(&bytes).map(|again| written(&again));
    assert!(again == Ok(bytes), "a message is not read as it was written");
}

/// Bytes with their length before them.
fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_le_bytes(), bytes].concat()
}

fn greetings() -> Corpus {
    let greetings = grown_postcard::<Greeting>();
    let inputs = greetings.iter().map(|greeting| [&b"sojourn\n"[..], &sized(&written(greeting))].concat());
    Corpus { inputs: inputs.collect(), words: &["sojourn\n", "na"] }
}

fn greet(mut input: &[u8]) -> bool {
    // A connection that has everything never waits.
    let Some(Ok(greeting)) = read_message::<Greeting>(&mut input).now_or_never() else { return false };
    assert_comes_back(&greeting);
    true
}

/// The most samples of one kind of call.
const CALLS_MAX: usize = 16;

/// Frames with an answer and a call.
fn detours() -> Corpus {
    let frame = links::Message::Frame { number: 7, frame: Bytes::from_static(b"more") }.to_frame();
    let messages = [
        links::Message::Probe { sent_ms: 5, is_padded: false },
        links::Message::Packet {
            received: [1, 2],
            delay_ms: 3,
            segment: Some(links::Segment::whole(7, frame.clone())),
        },
        links::Message::Answer { sent_ms: 5, received: [1, 2] },
        links::Message::PassOn { to: NodeId(3), frame: frame.clone() },
        links::Message::Passed { from: NodeId(3), frame: frame.clone() },
    ];
    let frames = messages.iter().map(links::Message::to_frame).chain([frame]);
    Corpus { inputs: frames.map(Vec::from).collect(), words: &[] }
}

fn take_detour(input: &[u8]) -> bool {
    let Some(message) = links::Message::of(&Bytes::copy_from_slice(input)) else { return false };
    assert!(links::Message::of(&message.to_frame()) == Some(message), "a message is not read as it was written");
    true
}

fn frames() -> Corpus {
    let answer = encode_answer(&Ok(grown::<Answer>().into_iter().take(2).collect::<Vec<_>>()));
    let inputs = calls().into_iter().map(|(number, body)| {
        let mut frame = BytesMut::new();
        frame::put(&mut frame, Kind::Answer, 3, 0, &[&answer]);
        frame::put(&mut frame, Kind::Request, 9, number, &[&body]);
        sized(&frame)
    });
    Corpus { inputs: inputs.collect(), words: &[] }
}

/// Calls of Raft, and writes and reads that nodes forward, each with its number.
fn calls() -> Vec<(u8, Vec<u8>)> {
    let head = [7_u8, 0, 0, 0];
    let entries: Vec<LogEntry> = grown_postcard();
    let entries: Vec<Vec<u8>> = entries.iter().filter_map(|entry| Some(sized(&encode_entry(entry).ok()?))).collect();
    let votes: Vec<(Vote, Option<LogId>, Option<LogId>)> = grown_postcard();
    let appends =
        votes.iter().zip(entries.chunks(3)).map(|(vote, entries)| [sized(&written(vote)), entries.concat()].concat());
    let writes = grown::<Command>();
    let writes = writes.chunks(2).map(|commands| {
        let batch = WriteBatch::new(commands);
        [&batch.count().to_le_bytes(), &batch.bytes()[..]].concat()
    });
    let bodies: [(u8, Vec<Vec<u8>>); 6] = [
        (service::APPEND, appends.collect()),
        (service::VOTE, grown_postcard::<SentVoteRequest>().iter().map(written).collect()),
        (service::TRANSFER, grown_postcard::<TransferLeaderRequest<Types>>().iter().map(written).collect()),
        (service::SNAPSHOT, grown_postcard::<PieceHead>().iter().map(|head| sized(&written(head))).collect()),
        (WRITE, writes.collect()),
        (READ, grown::<Vec<Query>>().iter().map(|queries| [vote_head(b"vote"), encode(queries)].concat()).collect()),
    ];
    let calls = bodies.into_iter().flat_map(|(number, bodies)| {
        bodies.into_iter().take(CALLS_MAX).map(move |body| (number, [&head[..], &body].concat()))
    });
    calls.collect()
}

/// Whether all frames are whole, and all calls in them are understood.
fn receive(input: &[u8]) -> bool {
    let mut input = BytesMut::from(input);
    let mut is_understood = false;
    while let Ok(Some(mut bytes)) = take_frame(&mut input) {
        loop {
            is_understood = match frame::take(&mut bytes) {
                Ok(Some(Message::Request { service, body, .. } | Message::Notice { service, body })) => {
                    take_call(service, body)
                }
                Ok(Some(Message::Answer { body, .. })) => decode_answer::<Vec<Answer>>(&body).is_ok(),
                Ok(Some(Message::Failure { .. })) => true,
                Ok(None) => break,
                Err(frame::Malformed) => return false,
            };
            if !is_understood {
                return false;
            }
        }
    }
    is_understood && input.is_empty()
}

fn take_call(number: u8, mut body: Bytes) -> bool {
    // The group, or the shard.
    if take_u32(&mut body).is_none() {
        return false;
    }
    match number {
        service::APPEND => take_append(body),
        service::VOTE | service::PRE_VOTE => read_postcard::<SentVoteRequest>(&body),
        service::TRANSFER => read_postcard::<TransferLeaderRequest<Types>>(&body),
        service::CONFIRM | service::SUPPORT => read_postcard::<Vote>(&body),
        service::SNAPSHOT => {
            let length = take_u32(&mut body).map(|length| length as usize);
            length.and_then(|length| body.get(..length)).is_some_and(read_postcard::<PieceHead>)
        }
        WRITE => take_u32(&mut body).is_some_and(|count| take_batch(count, body)),
        READ => take_vote(&mut body).is_some() && decode_all::<Vec<Query>>(&body).is_ok(),
        _others => false,
    }
}

fn take_append(mut body: Bytes) -> bool {
    let Ok(append) = decode_append(&mut body) else { return false };
    for entry in &append.entries {
        let written = encode_entry(entry).unwrap_or_default();
        assert!(decode_entry(&written).is_ok_and(|again| again == *entry), "an entry is not read as it was written");
    }
    true
}

fn take_batch(count: u32, body: Bytes) -> bool {
    let Ok(batch) = WriteBatch::received(FORMAT_VERSION, count, body) else { return false };
    let again = WriteBatch::new(&batch.commands());
    assert!(
        encode(&again.commands().to_vec()) == encode(&batch.commands().to_vec()),
        "a batch is not read as it was written"
    );
    true
}
