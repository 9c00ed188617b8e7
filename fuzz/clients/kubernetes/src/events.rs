//! The events of a watch, and what they must be.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::Outcome;
use crate::api::{Api, END, number};

/// For each object, the type and number of each event.
#[derive(Default)]
pub(crate) struct Events(BTreeMap<String, Vec<(String, u64)>>);

impl Events {
    /// Collects events from this version on, up to that of the last object.
    pub(crate) async fn collect(api: Arc<Api>, mut version: String) -> Outcome<Events> {
        let mut events = Events::default();
        loop {
            // The API server ends a watch after some time, or when its store does. It goes on from the last
            // event.
            let Ok(mut stream) = api.watch(&version).await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            while let Some(event) = stream.next().await {
                let event = event.map_err(|error| format!("an event isn't JSON: {error}"))?;
                let (kind, object) = (event["type"].as_str().unwrap_or_default(), &event["object"]);
                let name = object["metadata"]["name"].as_str().unwrap_or_default();
                if kind == "ERROR" && object["code"] == 410 {
                    return Err(format!("the watch has missed events after version {version}: {object}"));
                }
                if kind == "ERROR" {
                    break;
                }
                version = object["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned();
                if name == END {
                    return Ok(events);
                }
                if let Some(number) = number(object).filter(|_| name.starts_with("w-")) {
                    events.0.entry(name.to_owned()).or_default().push((kind.to_owned(), number));
                }
            }
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    /// Checks that each object was created, got each of its numbers once, and was deleted. Returns the number
    /// of objects.
    pub(crate) fn check(&self, updates: u64) -> Outcome<usize> {
        let created = [("ADDED".to_owned(), 0)];
        let updated = (1..=updates).map(|number| ("MODIFIED".to_owned(), number));
        let expected: Vec<_> =
            created.into_iter().chain(updated).chain([("DELETED".to_owned(), updates)]).collect();
        match self.0.iter().find(|(_, events)| **events != expected) {
            Some((name, events)) => Err(format!("{name} has the wrong events: {events:?}")),
            None => Ok(self.0.len()),
        }
    }
}
