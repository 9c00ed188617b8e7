//! Changes one object after the other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::{Method, StatusCode};
use serde_json::Value;

use crate::Outcome;
use crate::api::{Api, number, object};

/// The number of updates between the creation of an object and its deletion.
pub(crate) const UPDATES: u64 = 8;

/// The work that is done.
#[derive(Default)]
pub(crate) struct Done {
    pub(crate) objects: usize,
    pub(crate) errors: u64,
    /// The time at which each successful write ended, and its latency.
    writes: Vec<(Instant, Duration)>,
    /// The longest time that a client waited for the answer to a write, successful or not.
    pub(crate) longest: Duration,
}

impl Done {
    pub(crate) fn add(&mut self, other: Done) {
        self.objects += other.objects;
        self.errors += other.errors;
        self.writes.extend(other.writes);
        self.longest = self.longest.max(other.longest);
    }

    pub(crate) fn writes(&self) -> usize {
        self.writes.len()
    }

    /// Returns the latency that one write in a hundred exceeds.
    pub(crate) fn p99(&self) -> Duration {
        let mut latencies: Vec<Duration> = self.writes.iter().map(|(_, latency)| *latency).collect();
        latencies.sort_unstable();
        latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default()
    }

    /// Returns the longest time in which no write succeeded.
    pub(crate) fn pause(&self, begin: Instant) -> Duration {
        let mut times: Vec<Instant> = self.writes.iter().map(|(end, _)| *end).chain([begin]).collect();
        times.sort_unstable();
        times.windows(2).map(|two| two[1] - two[0]).max().unwrap_or_default()
    }
}

struct Worker {
    api: Arc<Api>,
    done: Done,
}

/// Creates, updates and deletes objects until the time is up.
pub(crate) async fn run(api: Arc<Api>, id: usize, until: Instant) -> Outcome<Done> {
    let mut worker = Worker { api, done: Done::default() };
    while Instant::now() < until {
        let name = format!("w-{id}-{}", worker.done.objects);
        worker.live(&name).await?;
        worker.done.objects += 1;
    }
    Ok(worker.done)
}

impl Worker {
    async fn live(&mut self, name: &str) -> Outcome {
        let mut version = String::new();
        for next in 0..=UPDATES {
            version = self.set(name, next, &version).await?;
        }
        while self.write(Method::DELETE, name, None).await.is_none() {
            if self.api.read(name).await?.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Gives the object its next number. Returns its new version.
    async fn set(&mut self, name: &str, next: u64, version: &str) -> Outcome<String> {
        loop {
            let written = if next == 0 {
                self.write(Method::POST, "", Some(object(name, next, None))).await
            } else {
                self.write(Method::PUT, name, Some(object(name, next, Some(version)))).await
            };
            // Without an answer, the write may have been applied or not.
            let found = match written {
                Some(written) => Some(written),
                None => self.api.read(name).await?,
            };
            match found.as_ref().map(|found| (number(found), &found["metadata"]["resourceVersion"])) {
                Some((Some(number), Value::String(version))) if number == next => return Ok(version.clone()),
                Some((Some(number), _)) if number + 1 == next => {}
                None if next == 0 => {}
                _ => return Err(format!("{name} should have the number {next}, but it is {found:?}")),
            }
        }
    }

    /// Sends a write. Returns the answer if it succeeded.
    async fn write(&mut self, method: Method, name: &str, body: Option<Value>) -> Option<Value> {
        let begin = Instant::now();
        let answer = self.api.send(method, name, body.as_ref()).await;
        let latency = begin.elapsed();
        self.done.longest = self.done.longest.max(latency);
        match answer {
            Ok((StatusCode::OK | StatusCode::CREATED, answer)) => {
                self.done.writes.push((begin + latency, latency));
                Some(answer)
            }
            Ok(_) | Err(_) => {
                self.done.errors += 1;
                tokio::time::sleep(Duration::from_millis(20)).await;
                None
            }
        }
    }
}
