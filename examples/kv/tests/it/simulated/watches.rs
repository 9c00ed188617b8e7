//! Checks that a watch gets each of its events once and in order, and no false report of progress, while its
//! client moves between nodes that lag behind by different amounts.

use bytes::Bytes;
use fastrand::Rng;
use raft_etcd::Keys;
use raft_etcd::hub::{Hub, Step, StreamId};
use raft_etcd::messages::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RequestUnion, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse, Write,
};
use raft_kv::machine::View;

use super::timed::{Cluster, encode};

/// The revision and the key of each change so far.
type Truth = Vec<(i64, Bytes)>;

fn key(rng: &mut Rng) -> Bytes {
    Bytes::from(vec![rng.u8(b'a'..=b'l')])
}

struct Watch {
    key: Bytes,
    range_end: Bytes,
    /// The first revision that the client knows nothing about.
    next: i64,
}

impl Watch {
    /// Returns the changes that the client must get next, up to a revision.
    fn expected(&self, truth: &Truth, up_to: i64) -> Truth {
        let keys = Keys::new(&self.key, &self.range_end);
        let later = truth[truth.partition_point(|(revision, _)| *revision < self.next)..].iter();
        later
            .take_while(|(revision, _)| *revision <= up_to)
            .filter(|(_, key)| keys.contains(key))
            .cloned()
            .collect()
    }
}

/// A client with several watches on one stream. It resumes them as etcd's client does.
struct Client {
    watches: Vec<Watch>,
    /// The node, its number of starts, and the stream.
    stream: Option<(usize, u64, StreamId)>,
    is_woken: bool,
    /// The node's revision when the client asked for its progress.
    asked_at: Option<i64>,
    /// The numbers of events, reports and cancelled watches.
    received: [u64; 3],
}

impl Client {
    fn create(&mut self, id: usize, hub: &mut Hub, stream: StreamId, view: View<'_>) {
        let Watch { key, range_end, next } = &self.watches[id];
        let (key, range_end, watch_id) = (key.clone(), range_end.clone(), id as i64 + 1);
        let create =
            WatchCreateRequest { key, range_end, watch_id, start_revision: *next, ..Default::default() };
        let request_union =
            Some(RequestUnion::CreateRequest(WatchCreateRequest { progress_notify: true, ..create }));
        assert!(!hub.request(stream, WatchRequest { request_union }, view.revision()).unwrap().canceled);
        self.is_woken = true;
    }

    /// Takes a step of the stream, as the server does.
    fn serve(&mut self, hub: &mut Hub, stream: StreamId, view: View<'_>, truth: &Truth, rng: &mut Rng) {
        match hub.step(stream) {
            None => self.is_woken = false,
            Some(Step::Report(report)) => {
                let revision = report.header.unwrap().revision;
                assert!(revision >= self.asked_at.take().unwrap(), "the report lies before the request");
                (0..self.watches.len()).for_each(|id| self.on_progress(id, revision, truth));
            }
            Some(Step::Fetch(fetch)) => {
                match view.events_within(fetch.revisions(), fetch.keys(), rng.u64(12..40), 9_000) {
                    Ok((events, up_to)) => {
                        let responses = fetch.responses(events, up_to);
                        hub.fetched(stream, &fetch, up_to, !responses.is_empty());
                        responses.iter().for_each(|response| self.on_events(response, truth));
                    }
                    Err(_) => {
                        let last = hub.compacted(stream, &fetch, view.compacted());
                        let id = last.watch_id as usize - 1;
                        assert!(last.compact_revision > self.watches[id].next);
                        (self.watches[id].next, self.received[2]) =
                            (last.compact_revision, self.received[2] + 1);
                        self.create(id, hub, stream, view);
                    }
                }
            }
        }
    }

    fn on_events(&mut self, response: &WatchResponse, truth: &Truth) {
        let watch = &mut self.watches[response.watch_id as usize - 1];
        let got: Truth = response
            .events
            .iter()
            .flat_map(|it| &it.kv)
            .map(|kv| (kv.mod_revision, kv.key.clone()))
            .collect();
        let last = got.last().unwrap().0;
        assert_eq!(got, watch.expected(truth, last));
        (watch.next, self.received[0]) = (last + 1, self.received[0] + got.len() as u64);
    }

    fn on_progress(&mut self, id: usize, revision: i64, truth: &Truth) {
        let watch = &mut self.watches[id];
        assert!(revision + 1 >= watch.next, "progress {revision} lies before {}", watch.next);
        assert_eq!(watch.expected(truth, revision), [], "progress {revision} skips events");
        (watch.next, self.received[1]) = (revision + 1, self.received[1] + 1);
    }

    fn step(
        &mut self,
        cluster: &Cluster,
        hubs: &mut [(u64, Hub); 3],
        truth: &Truth,
        rng: &mut Rng,
        moves: bool,
    ) {
        if let Some((at, starts, stream)) = self.stream
            && (starts != hubs[at].0 || moves && rng.u32(0..300) == 0)
        {
            if starts == hubs[at].0 {
                hubs[at].1.close(stream);
            }
            (self.stream, self.asked_at) = (None, None);
        }
        let at = self.stream.map_or(rng.usize(0..3), |(at, ..)| at);
        let (starts, hub) = &mut hubs[at];
        cluster.nodes[at].read(|machine| {
            let Some(view) = machine.view().filter(|_| cluster.runs(at)) else { return };
            let Some((.., stream)) = self.stream else {
                let stream = hub.open();
                self.stream = Some((at, *starts, stream));
                return (0..self.watches.len()).for_each(|id| self.create(id, hub, stream, view));
            };
            match rng.u32(0..60) {
                0 if moves => {
                    let request_union = Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                    hub.request(stream, WatchRequest { request_union }, view.revision());
                    (self.asked_at, self.is_woken) = (Some(view.revision()), true);
                }
                1 => {
                    for report in hub.idle(stream) {
                        self.on_progress(
                            report.watch_id as usize - 1,
                            report.header.unwrap().revision,
                            truth,
                        );
                    }
                }
                2..40 if self.is_woken => self.serve(hub, stream, view, truth, rng),
                _ => {}
            }
        });
    }
}

fn write(rng: &mut Rng, revision: i64) -> Bytes {
    encode(match rng.u32(0..60) {
        0 => Write::Compact(CompactionRequest { revision: revision - rng.i64(0..20), physical: true }),
        1..6 => Write::DeleteRange(DeleteRangeRequest { key: key(rng), range_end: key(rng), prev_kv: false }),
        _ => Write::Put(PutRequest { key: key(rng), ..PutRequest::default() }),
    })
}

#[test]
fn a_watch_gets_each_event_once_and_no_false_progress() {
    let mut received = [0; 3];
    for seed in 1..=cases::of(12) {
        let (mut cluster, mut rng, mut truth) = (Cluster::new(seed), Rng::with_seed(seed), Truth::new());
        let mut hubs = [(); 3].map(|()| (1, Hub::default()));
        let client = |_| {
            let watch = |n: u8| Watch {
                key: [b'a' + 2 * n].to_vec().into(),
                range_end: ["", "m", "\0"][rng.usize(0..3)].into(),
                next: 2,
            };
            let watches = (0..4).map(watch).collect();
            Client { watches, stream: None, is_woken: false, asked_at: None, received: [0; 3] }
        };
        let mut clients: Vec<Client> = (0..3).map(client).collect();
        for step in 0..5_000 {
            let is_busy = step < 3_500;
            cluster.step(if is_busy { 300 } else { u32::MAX });
            let known = truth.last().map_or(1, |(revision, _)| *revision);
            cluster.latest().read(|machine| {
                let changes =
                    machine.view().into_iter().flat_map(|view| view.changed_keys(known + 1).into_iter());
                truth.extend(changes.flatten().map(|(revision, key)| (revision, key.clone())));
            });
            if is_busy && rng.u32(0..4) == 0 {
                cluster.propose(rng.usize(0..3), write(&mut rng, known));
            }
            for (at, (starts, hub)) in hubs.iter_mut().enumerate() {
                if *starts != cluster.nodes[at].starts {
                    (*starts, *hub) = (cluster.nodes[at].starts, Hub::default());
                }
                cluster.nodes[at].read(|machine| {
                    let Some(view) = machine.view().filter(|_| cluster.runs(at) && rng.u32(0..8) == 0) else {
                        return;
                    };
                    let wake = |stream| {
                        let owners =
                            clients.iter_mut().filter(|client| client.stream == Some((at, *starts, stream)));
                        owners.for_each(|client| client.is_woken = true);
                    };
                    match view.changed_keys(hub.revision() + 1) {
                        Ok(changes) => hub.dispatch(changes, view.revision(), wake),
                        Err(_) => hub.missed(view.revision(), wake),
                    }
                });
            }
            clients.iter_mut().for_each(|client| client.step(&cluster, &mut hubs, &truth, &mut rng, is_busy));
        }
        for client in &clients {
            assert!(
                client.watches.iter().all(|watch| watch.expected(&truth, i64::MAX).is_empty()),
                "seed {seed}"
            );
            (0..3).for_each(|kind| received[kind] += client.received[kind]);
        }
    }
    assert!(received.iter().all(|count| *count > cases::of(30)), "{received:?}");
}
