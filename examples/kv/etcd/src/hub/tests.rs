//! The rules for single requests. `raft-kv`'s simulation runs hubs on several nodes with a real store.

use super::*;
use crate::messages::{Event, KeyValue, WatchCancelRequest, WatchProgressRequest};

fn create(key: &'static str, end: &'static str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), range_end: end.into(), ..WatchCreateRequest::default() }
}

impl Hub {
    fn ask(&mut self, stream: StreamId, request: RequestUnion, revision: i64) -> Option<WatchResponse> {
        self.request(stream, WatchRequest { request_union: Some(request) }, revision)
    }

    fn start(&mut self, stream: StreamId, request: WatchCreateRequest, revision: i64) -> WatchResponse {
        self.ask(stream, RequestUnion::CreateRequest(request), revision).unwrap()
    }

    fn ask_progress(&mut self, stream: StreamId, revision: i64) {
        assert_eq!(self.ask(stream, RequestUnion::ProgressRequest(WatchProgressRequest {}), revision), None);
    }

    /// Dispatches one change. Returns the streams that it wakes.
    fn put(&mut self, revision: i64, key: &'static str) -> Vec<StreamId> {
        let mut woken = Vec::new();
        self.dispatch([(revision, &Bytes::from(key))], revision, |stream| woken.push(stream));
        woken
    }

    /// Takes all steps of a stream, and describes them.
    fn steps(&mut self, stream: StreamId) -> Vec<String> {
        let step = || match self.step(stream)? {
            Step::Report(report) => Some(format!("progress {}", report.header?.revision)),
            Step::Fetch(fetch) => {
                self.fetched(stream, &fetch, *fetch.revisions().end(), true);
                Some(format!("{} {:?}", fetch.id, fetch.revisions()))
            }
        };
        std::iter::from_fn(step).collect()
    }
}

#[test]
fn a_change_wakes_only_the_streams_that_watch_its_key() {
    let mut hub = Hub::default();
    let [one, two] = [(); 2].map(|()| hub.open());
    hub.start(one, create("a", ""), 5);
    hub.start(two, create("b", "d"), 5);
    assert_eq!([hub.put(6, "x"), hub.put(7, "c"), hub.put(8, "b")], [vec![], vec![two], vec![]]);
    assert_eq!([hub.steps(one), hub.steps(two)], [vec![], vec!["0 7..=8"]]);
    // An idle watch needs none of the history.
    assert_eq!((hub.put(900, "a"), hub.steps(one)), (vec![one], vec!["0 900..=900".to_owned()]));
    hub.close(one);
    hub.ask(two, RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 }), 900).unwrap();
    assert_eq!((hub.counts(), hub.memory, hub.index.is_empty()), ((1, 0), 0, true));
}

#[test]
fn a_watch_leaves_the_index_only_while_it_is_two_changes_behind() {
    let mut hub = Hub::default();
    let stream = hub.open();
    hub.start(stream, create("a", ""), 5);
    assert_eq!((hub.put(6, "a"), hub.index.is_empty()), (vec![stream], false));
    assert_eq!((hub.put(7, "a"), hub.index.is_empty()), (vec![], true));
    assert_eq!(hub.steps(stream), ["0 6..=7"]);
    assert_eq!(hub.put(8, "a"), [stream]);
    assert_eq!(hub.steps(stream), ["0 8..=8"]);
    assert_eq!(hub.put(9, "a"), [stream]);
    hub.close(stream);
    assert!(hub.index.is_empty());
}

#[test]
fn no_report_lies_before_the_start_of_a_watch() {
    let mut hub = Hub::default();
    let stream = hub.open();
    hub.start(stream, WatchCreateRequest { start_revision: 9, progress_notify: true, ..create("a", "") }, 5);
    hub.ask_progress(stream, 5);
    assert_eq!((hub.put(8, "a"), hub.steps(stream), hub.idle(stream)), (vec![], vec![], vec![]));
    assert_eq!((hub.put(9, "x"), hub.steps(stream)), (vec![stream], vec!["progress 9".to_owned()]));
    assert_eq!(hub.idle(stream), [response(0, 9)]);
}

#[test]
fn a_report_includes_the_writes_that_the_node_has_applied_and_comes_under_load() {
    let mut hub = Hub::default();
    let stream = hub.open();
    hub.start(stream, create("a", ""), 5);
    hub.ask_progress(stream, 7);
    hub.put(6, "a");
    assert_eq!(hub.steps(stream), ["0 6..=6"]);
    hub.put(7, "a");
    hub.put(8, "a");
    assert_eq!(hub.steps(stream), ["0 7..=7", "progress 7", "0 8..=8"]);
}

#[test]
fn after_missed_changes_every_watch_asks_the_store() {
    let mut hub = Hub::default();
    let stream = hub.open();
    hub.start(stream, create("a", ""), 5);
    hub.start(stream, WatchCreateRequest { start_revision: 30, ..create("a", "") }, 5);
    hub.put(6, "x");
    hub.missed(20, |_| ());
    assert_eq!(hub.steps(stream), ["0 7..=20"]);
}

#[test]
fn invalid_watches_and_too_many_are_refused() {
    let mut hub = Hub::default();
    let stream = hub.open();
    let with_id = WatchCreateRequest { watch_id: 4, ..create("a", "") };
    assert!(!hub.start(stream, with_id.clone(), 1).canceled);
    hub.memory = MAX_WATCH_MEMORY - WATCH_OVERHEAD;
    let negative = WatchCreateRequest { start_revision: -1, ..create("a", "") };
    for (request, reason) in [
        (with_id, "duplicate"),
        (create("b", "a"), "empty"),
        (negative, "compacted"),
        (create("a", ""), "too many"),
    ] {
        let refused = hub.start(stream, request, 1);
        assert!(refused.created && refused.canceled && refused.watch_id == -1);
        assert!(refused.cancel_reason.contains(reason), "{refused:?}");
    }
}

#[test]
fn responses_follow_the_options_of_the_watch() {
    let kv = KeyValue { value: vec![0; fetch::FRAGMENT / 2].into(), ..KeyValue::default() };
    let event = |r#type| Event { r#type, kv: Some(kv.clone()), prev_kv: Some(KeyValue::default()) };
    let responses = |request: WatchCreateRequest| {
        let fetch = Fetch { id: 0, request: Arc::new(request), revisions: 1..=1 };
        let describe = |it: WatchResponse| (it.events.len(), it.fragment, it.events[0].prev_kv.is_some());
        fetch.responses([0, 0, 1].map(event), 1).into_iter().map(describe).collect::<Vec<_>>()
    };
    let all = create("a", "");
    assert_eq!(responses(all.clone()), [(3, false, false)]);
    assert_eq!(
        responses(WatchCreateRequest { filters: vec![0], prev_kv: true, ..all.clone() }),
        [(1, false, true)]
    );
    assert_eq!(responses(WatchCreateRequest { filters: vec![0, 1], ..all.clone() }), []);
    let parts = responses(WatchCreateRequest { fragment: true, ..all });
    assert_eq!(parts, [(1, true, false), (1, true, false), (1, false, false)]);
}
