//! Checks that a watch gets each of its events once and in order, and no false report of progress, while its
//! client moves between nodes that lag behind by different amounts.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_etcd::Keys;
use raft_etcd::hub::{Hub, Step, StreamId};
use raft_etcd::messages::{
    CompactionRequest, DeleteRangeRequest, RequestUnion, WatchCreateRequest, WatchProgressRequest,
    WatchRequest, WatchResponse, Write,
};
use raft_host::simulation::TURN_INTERVAL;
use raft_host::{NodeId, Uid};
use raft_kv_store::machine::View;

use crate::{Turn, encode, key, put, simulate};

/// The time in which all watches must catch up.
const CALM: Duration = Duration::from_secs(10);

/// The hub of each node and process.
type Hubs = BTreeMap<(NodeId, Uid), Hub>;
/// The revision and the key of each change so far.
type Truth = Vec<(i64, Bytes)>;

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
    stream: Option<((NodeId, Uid), StreamId)>,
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
                match view.events_within(
                    fetch.revisions(),
                    fetch.keys(),
                    fetch.prev_kv(),
                    rng.u64(12..40),
                    9_000,
                ) {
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

    fn step(&mut self, turn: &Turn<'_>, hubs: &mut Hubs, truth: &Truth, rng: &mut Rng) {
        let moves = turn.calm().is_none();
        if let Some((at, stream)) = self.stream
            && (!hubs.contains_key(&at) || if moves { rng.u32(0..300) == 0 } else { !turn.is_member(at.0) })
        {
            hubs.entry(at).and_modify(|hub| hub.close(stream));
            (self.stream, self.asked_at) = (None, None);
        }
        let Some(at) = self.stream.map(|(at, _)| at).or_else(|| rng.choice(turn.running())) else { return };
        let hub = hubs.entry(at).or_default();
        turn.read(at.0, |store| {
            let Some(view) = store.view() else { return };
            let Some((_, stream)) = self.stream else {
                let stream = hub.open();
                self.stream = Some((at, stream));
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
        _ => return put(rng),
    })
}

#[test]
fn a_watch_gets_each_event_once_and_no_false_progress() {
    let mut received = [0; 3];
    for seed in 1..=cases::of(12) {
        let (mut hubs, mut rng, mut truth) = (Hubs::new(), Rng::with_seed(seed), Truth::new());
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
        simulate(seed, CALM, |turn| {
            let (known, running) = (truth.last().map_or(1, |(revision, _)| *revision), turn.running());
            turn.read_committed(|store| {
                let changes = store.view().into_iter().flat_map(|view| view.changed_keys(known + 1).unwrap());
                truth.extend(changes.map(|(revision, key)| (revision, key.clone())));
            });
            if let Some(at) = rng.choice(&running).filter(|_| turn.calm().is_none() && rng.u32(0..4) == 0) {
                drop(turn.write(at.0, write(&mut rng, known)));
            }
            hubs.retain(|at, _| running.contains(at));
            for (at, hub) in hubs.iter_mut().filter(|_| rng.u32(0..8) == 0) {
                let wake = |stream| {
                    let owners = clients.iter_mut().filter(|client| client.stream == Some((*at, stream)));
                    owners.for_each(|client| client.is_woken = true);
                };
                turn.read(at.0, |store| {
                    let Some(view) = store.view() else { return };
                    match view.changed_keys(hub.revision() + 1) {
                        Ok(changes) => hub.dispatch(changes, view.revision(), wake),
                        Err(_) => hub.missed(view.revision(), wake),
                    }
                });
            }
            clients.iter_mut().for_each(|client| client.step(turn, &mut hubs, &truth, &mut rng));
            if turn.calm() >= Some(CALM - TURN_INTERVAL) {
                let watches = clients.iter().flat_map(|client| &client.watches);
                watches.for_each(|watch| assert_eq!(watch.expected(&truth, i64::MAX), []));
            }
        });
        for client in &clients {
            (0..3).for_each(|kind| received[kind] += client.received[kind]);
        }
    }
    assert!(received.iter().all(|count| *count > cases::of(30)), "{received:?}");
}
