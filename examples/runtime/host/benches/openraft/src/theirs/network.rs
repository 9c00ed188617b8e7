//! TCP with a length before each message. Each call has a connection, and a stream of appends is pipelined.

use std::io;
use std::pin::pin;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::alias::{SnapshotMetaOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, Raft};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use super::counter::{Counter, Stored, Types};

type Reader = BufReader<OwnedReadHalf>;

/// The first message of a connection.
#[derive(Deserialize, Serialize)]
enum Call {
    Append(AppendEntriesRequest<Types>),
    Appends,
    Vote(VoteRequest<Types>),
    Snapshot(VoteOf<Types>, SnapshotMetaOf<Types>, u64),
}

/// Converts a result to the form that serde supports. That drops the hint about conflicting entries, which
/// never occur here.
fn to_wire(result: AppendResult<Types>) -> StreamAppendResult<Types> {
    result.map_err(Into::into)
}

fn from_wire(result: StreamAppendResult<Types>) -> AppendResult<Types> {
    result.map_err(Into::into)
}

fn split(socket: TcpStream) -> io::Result<(Reader, OwnedWriteHalf)> {
    socket.set_nodelay(true)?;
    let (from, to) = socket.into_split();
    Ok((BufReader::new(from), to))
}

async fn send(to: &mut OwnedWriteHalf, message: impl Serialize) -> io::Result<()> {
    let mut frame = postcard::to_io(&message, vec![0; 4]).map_err(io::Error::other)?;
    let len = frame.len() as u32 - 4;
    frame[..4].copy_from_slice(&len.to_be_bytes());
    to.write_all(&frame).await
}

async fn receive<T: DeserializeOwned>(from: &mut Reader) -> io::Result<T> {
    let mut frame = vec![0; from.read_u32().await? as usize];
    from.read_exact(&mut frame).await?;
    postcard::from_bytes(&frame).map_err(io::Error::other)
}

/// Returns the messages until the connection ends.
fn receive_all<T: DeserializeOwned>(from: Reader) -> impl Stream<Item = T> {
    stream::unfold(from, |mut from| async { Some((receive(&mut from).await.ok()?, from)) })
}

/// Answers the other nodes until the runtime ends.
pub async fn serve(listener: std::net::TcpListener, node: Raft<Types, Counter>) {
    listener.set_nonblocking(true).unwrap();
    let listener = TcpListener::from_std(listener).unwrap();
    while let Ok((socket, _)) = listener.accept().await {
        tokio::spawn(answer(socket, node.clone()));
    }
}

async fn answer(
    socket: TcpStream,
    node: Raft<Types, Counter>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (mut from, mut to) = split(socket)?;
    match receive(&mut from).await? {
        Call::Append(request) => send(&mut to, to_wire(node.append_entries(request).await?)).await?,
        Call::Appends => {
            let mut replies = pin!(node.stream_append(receive_all(from)));
            while let Some(reply) = replies.next().await {
                send(&mut to, to_wire(reply?)).await?;
            }
        }
        Call::Vote(request) => send(&mut to, node.vote(request).await?).await?,
        Call::Snapshot(vote, meta, snapshot) => {
            send(&mut to, node.install_full_snapshot(vote, Stored { meta, snapshot }).await?).await?;
        }
    }
    Ok(())
}

pub struct Network;

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer(node.addr.clone())
    }
}

/// The address of another node.
pub struct Peer(String);

impl Peer {
    async fn open(&self, call: Call) -> Result<(Reader, OwnedWriteHalf), Unreachable<Types>> {
        let (from, mut to) =
            TcpStream::connect(&self.0).await.and_then(split).map_err(Unreachable::from_string)?;
        send(&mut to, call).await.map_err(Unreachable::from_string)?;
        Ok((from, to))
    }

    async fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T, Unreachable<Types>> {
        let (mut from, _to) = self.open(call).await?;
        receive(&mut from).await.map_err(Unreachable::from_string)
    }
}

type Rpc<T> = Result<T, RPCError<Types>>;

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = u64;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Rpc<AppendResult<Types>> {
        Ok(from_wire(self.call(Call::Append(request)).await?))
    }

    fn stream_append<S>(
        &mut self,
        mut requests: S,
        _: RPCOption,
    ) -> BoxFuture<'_, Rpc<BoxStream<'_, Rpc<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async {
            let (from, mut to) = self.open(Call::Appends).await?;
            let sending = stream::once(async move {
                while let Some(request) = requests.next().await {
                    send(&mut to, request).await.map_err(Unreachable::from_string)?;
                }
                Ok(())
            });
            let failure = sending.filter_map(|sent: Rpc<()>| async { sent.err().map(Err) });
            Ok(stream::select(failure, receive_all(from).map(from_wire).map(Ok)).boxed())
        })
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> Rpc<VoteResponse<Types>> {
        Ok(self.call(Call::Vote(request)).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        stored: Stored,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self.call(Call::Snapshot(vote, stored.meta, stored.snapshot)).await?)
    }
}
