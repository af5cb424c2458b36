//! etcd's API: `KV.Put`, linearizable `KV.Range` of one key, `Maintenance.Status`.
//!
//! The messages have the fields that are used, with the numbers of etcd's `rpc.proto`.

use super::{keys::KEY_BYTES, target::Refused};
use anyhow::ensure;
use bytes::Bytes;
use std::net::SocketAddr;
use tonic::{
    Code, Request, Response,
    client::Grpc,
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

/// A `PutRequest`. Without a value, it is the `RangeRequest` for its key.
#[derive(Clone, PartialEq, prost::Message)]
struct KeyRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeResponse {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    kvs: Vec<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

const PUT: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Put");
const RANGE: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Range");
const STATUS: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Maintenance/Status");

/// A connection that asks one thing after another.
pub struct EtcdConnection(Grpc<Channel>);

impl EtcdConnection {
    /// Connects.
    pub async fn open(address: SocketAddr) -> anyhow::Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
        Ok(Self(Grpc::new(endpoint.connect().await?)))
    }

    async fn call<Q, R>(&mut self, path: PathAndQuery, request: Q) -> anyhow::Result<R>
    where
        Q: prost::Message + 'static,
        R: prost::Message + Default + 'static,
    {
        self.0.ready().await?;
        let answered = self.0.unary(Request::new(request), path, ProstCodec::<Q, R>::default()).await;
        answered.map(Response::into_inner).map_err(|status| match status.code() {
            Code::Unavailable | Code::DeadlineExceeded => Refused(status.to_string()).into(),
            _ => status.into(),
        })
    }

    /// Writes a session.
    pub async fn put(&mut self, key: &[u8; KEY_BYTES], value: &[u8]) -> anyhow::Result<()> {
        let request = KeyRequest { key: Bytes::copy_from_slice(key), value: Bytes::copy_from_slice(value) };
        self.call(PUT, request).await
    }

    /// Reads a session.
    pub async fn get(&mut self, key: &[u8; KEY_BYTES]) -> anyhow::Result<()> {
        let request = KeyRequest { key: Bytes::copy_from_slice(key), value: Bytes::new() };
        let response: RangeResponse = self.call(RANGE, request).await?;
        ensure!(response.kvs.len() == 1, "a session that was written is not there");
        Ok(())
    }
}

/// Whether a member leads; none while it knows no leader.
///
/// # Errors
/// It does not answer.
pub async fn leads(address: SocketAddr) -> anyhow::Result<Option<bool>> {
    let StatusResponse { header, leader } = EtcdConnection::open(address).await?.call(STATUS, ()).await?;
    Ok((leader != 0).then_some(leader == header.unwrap_or_default().member_id))
}
