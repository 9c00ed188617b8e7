//! A counter with its own loop and transport. In production, it would use tokio's sockets and clock.
//!
//! Its tasks are local ones. At a crash, tokio drops others in an order that differs between runs.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use raft_driver::node::{Action, Datagram, FrameReader, FrameWriter, Input, Lane, Request};
use raft_driver::{Bytes, Codec, Index, Node, NodeSettings, RequestId, StateMachine, WriteSnapshot};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use tokio::time::timeout;
use turmoil::net::{TcpListener, TcpStream};

pub const PEER_PORT: u16 = 7400;
pub const CLIENT_PORT: u16 = 7000;
const LINK_TIMEOUT: Duration = Duration::from_secs(1);

type Inputs = mpsc::UnboundedSender<Input<Counter>>;

struct Counter(u64);

impl StateMachine for Counter {
    type Output = u64;
    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::JSON);

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| write!(to, "{count}"))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Counter> {
        io::read_to_string(from)?.parse().map(Counter).map_err(io::Error::other)
    }
}

pub async fn serve(settings: NodeSettings) -> turmoil::Result {
    let ((inputs, mut inbox), now) = (mpsc::unbounded_channel(), turmoil::elapsed);
    spawn_local(listen(PEER_PORT, inputs.clone(), receive));
    spawn_local(listen(CLIENT_PORT, inputs, answer));
    let (mut node, mut lanes) = (Node::start(settings, Counter(0), now())?, BTreeMap::new());
    loop {
        while let Some(action) = node.poll(now())? {
            match action {
                Action::Send(addr, datagram) => {
                    let lane = lanes.entry((addr.clone(), datagram.lane() == Lane::Control));
                    let _ = lane.or_insert_with(|| connect(addr)).try_send(datagram.encode());
                }
                Action::Run(job) => node.handle(now(), Input::Done(job.run())),
                Action::Restart => node = node.restart(Counter(0), now())?,
                _ => {}
            }
        }
        if let Ok(Some(input)) = timeout(node.next_deadline().saturating_sub(now()), inbox.recv()).await {
            node.handle(now(), input);
        }
    }
}

async fn listen<F>(port: u16, inputs: Inputs, serve: fn(TcpStream, Inputs) -> F) -> io::Result<()>
where
    F: Future<Output = io::Result<()>> + 'static,
{
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    loop {
        spawn_local(serve(listener.accept().await?.0, inputs.clone()));
    }
}

/// Returns the queue of a lane, whose connection is replaced when it fails.
fn connect(addr: Arc<str>) -> mpsc::Sender<Bytes> {
    let (queue, mut queued) = mpsc::channel(1_024);
    spawn_local(async move {
        while send(&addr, &mut queued).await.is_err() {
            tokio::time::sleep(LINK_TIMEOUT / 10).await;
        }
    });
    queue
}

async fn send(addr: &str, queued: &mut mpsc::Receiver<Bytes>) -> io::Result<()> {
    let mut stream = timeout(LINK_TIMEOUT, TcpStream::connect(addr)).await??;
    while let Some(datagram) = queued.recv().await {
        let mut frame = Default::default();
        FrameWriter::with_limit(Datagram::MAX_LEN).put(&datagram, &mut frame).map_err(io::Error::other)?;
        timeout(LINK_TIMEOUT, stream.write_all(&frame)).await??;
    }
    Ok(())
}

async fn receive(stream: TcpStream, inputs: Inputs) -> io::Result<()> {
    let (mut stream, mut frames) = (BufReader::new(stream), FrameReader::with_limit(Datagram::MAX_LEN));
    loop {
        // A connection that has lost data in a partition stays silent. Closing it tells the sender.
        let count = timeout(LINK_TIMEOUT, stream.read(frames.space())).await??;
        if let Some(frame) = frames.advance(count).map_err(io::Error::other)? {
            let _ = inputs.send(Input::Datagram(Datagram::decode(frame)?));
        }
    }
}

/// Reads the serial number of an increment, and responds with the count.
async fn answer(mut stream: TcpStream, inputs: Inputs) -> io::Result<()> {
    let (id, (done, result)) =
        (RequestId { client: 1, serial: stream.read_u64().await?, since: Index::ZERO }, oneshot::channel());
    let _ = inputs.send(Input::Request(Request::write_once(id, "+1", |count| drop(done.send(count)))));
    stream.write_u64(result.await.map_err(io::Error::other)?.map_err(io::Error::other)?).await
}
