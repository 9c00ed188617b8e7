//! A service on `raft_driver::Node` that sends each datagram in a gRPC request, with tonic's default limits.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io::{self, Read};
use std::time::Duration;

use raft_driver::node::{Action, Datagram, Input, Request, uptime};
use raft_driver::{
    Bytes, Codec, Index, Node, NodeSettings, ReadMode, RequestId, StateMachine, WriteSnapshot, logging,
};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Context, Poll, Service, http};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic_prost::ProstCodec;

const STATE_BYTES: usize = 50_000_000;

/// Each command fills the whole state with its first byte.
struct Image(Bytes);

impl StateMachine for Image {
    type Output = ();
    const OUTPUT_CODEC: Option<Codec<()>> = Some(Codec::JSON);

    fn apply(&mut self, _: Index, command: &Bytes) {
        self.0 = vec![command[0]; STATE_BYTES].into();
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let image = self.0.clone();
        Box::new(move |to| to.write_all(&image))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Image> {
        let mut image = Vec::new();
        from.read_to_end(&mut image).map(|_| Image(image.into()))
    }
}

enum Event {
    Input(Input<Image>),
    /// Gets its answer once the node is healthy.
    Health(oneshot::Sender<()>),
    Wipe,
}

#[derive(Clone)]
struct Inbox(mpsc::UnboundedSender<Event>);

impl Inbox {
    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request<Image>) -> T {
        let (answer, answered) = oneshot::channel();
        assert!(self.0.send(Event::Input(Input::Request(request(answer)))).is_ok());
        answered.await.unwrap()
    }

    async fn read(&self) -> Bytes {
        let read = |answer: oneshot::Sender<_>| {
            Request::<Image>::read(ReadMode::Quorum, |image| drop(answer.send(image.map(|it| it.0.clone()))))
        };
        self.ask(read).await.unwrap()
    }
}

impl tonic::server::UnaryService<Bytes> for Inbox {
    type Response = ();
    type Future = Ready<tonic::Result<tonic::Response<()>>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let _ = self.0.send(Event::Input(Input::Datagram(Datagram::decode(request.into_inner()).unwrap())));
        ready(Ok(().into()))
    }
}

impl Service<http::Request<Body>> for Inbox {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let inbox = self.clone();
        Box::pin(async {
            Ok(tonic::server::Grpc::new(ProstCodec::<(), Bytes>::default()).unary(inbox, request).await)
        })
    }
}

async fn send(channel: Channel, datagram: Bytes) -> Option<tonic::Response<()>> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.ok()?;
    let path = http::uri::PathAndQuery::from_static("/node.Node/Deliver");
    client.unary(tonic::Request::new(datagram), path, ProstCodec::default()).await.ok()
}

/// Runs a node until it is wiped. Returns the number of bytes that it has received.
async fn run(settings: &NodeSettings, events: &mut mpsc::UnboundedReceiver<Event>) -> usize {
    let mut node = Node::start(settings.clone(), Image(Bytes::new()), uptime()).unwrap();
    let (mut channels, mut jobs, mut received) = (BTreeMap::new(), JoinSet::new(), 0);
    let mut waiting: Option<oneshot::Sender<()>> = None;
    loop {
        if let Some(answer) = waiting.take_if(|_| node.health().is_healthy()) {
            answer.send(()).unwrap();
        }
        while let Some(action) = node.poll(uptime()).unwrap() {
            match action {
                Action::Send(addr, datagram) => {
                    let connect = || Channel::from_shared(format!("http://{addr}")).unwrap().connect_lazy();
                    let channel = channels.entry((addr.clone(), datagram.lane())).or_insert_with(connect);
                    tokio::spawn(send(channel.clone(), datagram.encode()));
                }
                Action::Run(job) => _ = jobs.spawn_blocking(|| job.run()),
                other => panic!("{other:?}"),
            }
        }
        let input = tokio::select! {
            Some(done) = jobs.join_next() => Input::Done(done.unwrap()),
            event = timeout(node.next_deadline().saturating_sub(uptime()), events.recv()) => match event {
                Ok(Some(Event::Input(input))) => input,
                Ok(Some(Event::Health(answer))) => {
                    waiting = Some(answer);
                    continue;
                }
                Ok(Some(Event::Wipe) | None) => break,
                Err(_) => continue,
            },
        };
        if let Input::Datagram(datagram) = &input {
            received += datagram.encode().len();
        }
        node.handle(uptime(), input);
    }
    drop((node, jobs.join_all().await));
    std::fs::remove_dir_all(&settings.data_dir).unwrap();
    received
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_gets_a_state_of_50_mb() {
    let (dir, mut members, mut queues) = (tempfile::tempdir().unwrap(), BTreeMap::new(), Vec::new());
    for id in 1..=3 {
        let (listener, (inbox, events)) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), mpsc::unbounded_channel());
        members.insert(id, listener.local_addr().unwrap().to_string());
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        tokio::spawn(Server::builder().serve_with_incoming(Inbox(inbox.clone()), incoming));
        queues.push((id, Inbox(inbox), events));
    }
    let (mut inboxes, mut nodes) = (Vec::new(), JoinSet::new());
    for (id, inbox, mut events) in queues {
        let mut settings = NodeSettings::new(id, dir.path().join(id.to_string()), members.clone());
        settings.timeout = Duration::from_secs(120);
        settings.log = logging::with(logging::Level::Warning, move |_, line| println!("{id}: {line}"));
        settings.bootstrap().unwrap();
        inboxes.push(inbox);
        nodes.spawn(async move {
            if id == 3 {
                run(&settings, &mut events).await;
            }
            run(&settings, &mut events).await
        });
    }
    let id = RequestId { client: 1, serial: 1, since: Index::ZERO };
    inboxes[0].ask(|answer| Request::write_once(id, "x", |result| drop(answer.send(result)))).await.unwrap();
    for inbox in &inboxes {
        inbox.read().await;
        let (answer, healthy) = oneshot::channel();
        assert!(inbox.0.send(Event::Health(answer)).is_ok());
        timeout(Duration::from_secs(120), healthy).await.unwrap().unwrap();
    }

    assert!(inboxes[2].0.send(Event::Wipe).is_ok());
    assert!(inboxes[2].read().await == vec![b'x'; STATE_BYTES]);
    assert!(inboxes.iter().all(|inbox| inbox.0.send(Event::Wipe).is_ok()));
    assert!(nodes.join_all().await.iter().any(|received| *received > STATE_BYTES), "no snapshot was sent");
}
