//! Clients that watch the pairs, and the check of what they see.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_etcd::messages::{Event as Sent, EventType, KeyValue, WatchCreateRequest, WatchResponse};
use tokio::time::{sleep, timeout};

use super::BETWEEN;
use super::calls::{Caller, pairs, range, revision};
use super::history::{Event, Version};
use super::stream::Stream;

/// The longest duration of a stream of events, in milliseconds. Then the watch goes on with another server.
const STREAM: u64 = 1_500;

/// Watches the pairs from a revision on, until there is an event of the key `end`. Returns all events before
/// that one.
///
/// A client that `moves` opens a new stream now and then. Any other client keeps a stream as long as the
/// server does, so it never finishes if the stream falls silent.
pub(super) async fn run(
    mut caller: Caller,
    prefix: String,
    end: String,
    first: i64,
    moves: bool,
) -> Result<Vec<Event>, String> {
    let (key, range_end) = range(&prefix);
    let mut watch = Watch { next: first, end, ..Watch::default() };
    while !watch.ended {
        let create = WatchCreateRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            start_revision: watch.next,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        let limit = if moves { Duration::from_millis(caller.random.u64(1..STREAM)) } else { Duration::MAX };
        if let Some(server) = caller.server()
            && let Some(mut stream) = Stream::open(&caller.http, server, create, caller.random.bool()).await?
        {
            let receive = async {
                while !watch.ended
                    && let Some(response) = stream.next().await?
                {
                    watch.take(&response)?;
                }
                Ok::<_, String>(())
            };
            // The time is up, the stream broke, or the watch has ended.
            timeout(limit, receive).await.unwrap_or(Ok(()))?;
        }
        sleep(BETWEEN).await;
    }
    Ok(watch.events)
}

/// A watch over all its streams. No pair exists when it starts.
#[derive(Debug, Default)]
struct Watch {
    /// The first revision that the next stream must report.
    next: i64,
    /// The key whose event is the last one.
    end: String,
    ended: bool,
    events: Vec<Event>,
    /// The pairs that exist.
    exists: BTreeMap<String, Version>,
}

impl Watch {
    /// Takes the next response of a stream.
    ///
    /// # Errors
    /// Returns the reason if an event is missing, wrong, repeated or out of order, or if progress goes back.
    fn take(&mut self, response: &WatchResponse) -> Result<(), String> {
        if response.canceled {
            return Err(format!("the watch from revision {} was cancelled: {response:?}", self.next));
        }
        let mut events = &response.events[..];
        // If the client got no answer to its last write, it has repeated it.
        let is_end = |event: &Sent| event.kv.as_ref().is_some_and(|kv| kv.key == self.end);
        if let Some(end) = events.iter().position(is_end) {
            (events, self.ended) = (&events[..end], true);
        }
        // A transaction changes both keys of a pair, so their events come together.
        for events in events.chunks(2) {
            let kvs = |kv: fn(&Sent) -> Option<KeyValue>| events.iter().filter_map(kv).collect::<Vec<_>>();
            let changed = pairs(&kvs(|event| event.kv.clone()))?.pop_first();
            let (pair, version) = changed.ok_or("an event has no key")?;
            let is_put = events.iter().all(|event| event.r#type() == EventType::Put);
            if version.revision < self.next {
                return Err(format!("a watch from revision {} has the event {events:?}", self.next));
            }
            let before = pairs(&kvs(|event| event.prev_kv.clone()))?.remove(&pair);
            let expected = self.exists.remove(&pair);
            if before != expected {
                return Err(format!(
                    "the last event of the pair was {expected:?}, not that before {events:?}"
                ));
            }
            if is_put {
                self.exists.insert(pair.clone(), version);
            }
            let change = is_put.then_some(version.value);
            self.next = version.revision + 1;
            self.events.push(Event { pair, revision: version.revision, change });
        }
        // Without events, a response reports that all events up to this revision were sent.
        if response.events.is_empty() && !response.created {
            let reported = revision(response.header);
            // A client that resumed from there would get events twice.
            if reported + 1 < self.next {
                return Err(format!("a watch from revision {} is told of progress to {reported}", self.next));
            }
            self.next = reported + 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_etcd::messages::ResponseHeader;

    use super::super::calls::keys;
    use super::*;

    fn kvs(revision: i64) -> [KeyValue; 2] {
        let value = || revision.to_string().into();
        keys("k").map(|key| KeyValue { key, mod_revision: revision, value: value(), ..KeyValue::default() })
    }

    /// Returns a response that sets the pair at the second revision. The first one is that before, or 0.
    fn put(before: i64, revision: i64) -> WatchResponse {
        let event = |kv: KeyValue| {
            let prev_kv = kvs(before).into_iter().find(|prev| before != 0 && prev.key == kv.key);
            Sent { r#type: EventType::Put as i32, kv: Some(kv), prev_kv }
        };
        WatchResponse { events: kvs(revision).map(event).into(), ..WatchResponse::default() }
    }

    fn delete(before: i64, revision: i64) -> WatchResponse {
        let mut response = put(before, revision);
        for event in &mut response.events {
            event.r#type = EventType::Delete as i32;
            event.kv.as_mut().unwrap().value.clear();
        }
        response
    }

    fn progress(revision: i64) -> WatchResponse {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        WatchResponse { header, watch_id: -1, ..WatchResponse::default() }
    }

    fn take(responses: &[WatchResponse]) -> Result<Watch, String> {
        let mut watch = Watch { next: 3, end: "end".to_owned(), ..Watch::default() };
        responses.iter().try_for_each(|response| watch.take(response)).map(|()| watch)
    }

    #[test]
    fn complete_events_are_accepted() {
        let created = WatchResponse { created: true, ..progress(9) };
        let mut last = put(0, 9);
        for mod_revision in [10, 11] {
            let kv = Some(KeyValue { key: "end".into(), mod_revision, ..KeyValue::default() });
            last.events.push(Sent { kv, ..Sent::default() });
        }
        let both = WatchResponse { events: [put(0, 3).events, put(3, 5).events].concat(), ..progress(6) };
        let watch = take(&[
            created.clone(),
            progress(2),
            both,
            progress(5),
            progress(7),
            created,
            delete(5, 8),
            last,
        ])
        .unwrap();
        let seen: Vec<_> = watch.events.iter().map(|event| (event.revision, event.change)).collect();
        assert_eq!(seen, [(3, Some(3)), (5, Some(5)), (8, None), (9, Some(9))]);
        assert!(watch.ended);
    }

    #[test]
    fn missing_repeated_and_misplaced_events_are_refused() {
        let mut half = put(3, 5);
        half.events.pop();
        for (responses, why) in [
            (vec![put(0, 2)], "from revision 3 has the event"),
            (vec![put(0, 3), put(0, 3)], "from revision 4 has the event"),
            (vec![put(0, 5), put(5, 4)], "from revision 6 has the event"),
            (vec![put(0, 3), put(5, 6)], "the last event of the pair"),
            (vec![put(0, 3), delete(5, 6)], "the last event of the pair"),
            (vec![put(0, 3), put(0, 6)], "the last event of the pair"),
            (vec![put(0, 3), half], "aren't a pair"),
            (vec![progress(1)], "from revision 3 is told of progress to 1"),
            (vec![put(0, 5), progress(4)], "from revision 6 is told of progress to 4"),
            (vec![progress(7), progress(6)], "from revision 8 is told of progress to 6"),
            // Progress ran ahead of the event.
            (vec![put(0, 3), progress(7), put(3, 7)], "from revision 8 has the event"),
            (vec![put(0, 3), WatchResponse { canceled: true, ..progress(5) }], "was cancelled"),
        ] {
            let error = take(&responses).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
