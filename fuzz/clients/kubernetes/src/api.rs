//! Requests to the API server.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, StatusCode};
use raft_kv_client::connect::{Connector, HttpClient};
use raft_kv_client::json_lines::JsonLines;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::Outcome;

/// The path of the objects: configuration maps, because no controller changes them.
const PATH: &str = "/api/v1/namespaces/default/configmaps";
/// The name of the object whose event ends the watch.
pub(crate) const END: &str = "the-end";
/// The time limit of a request. The API server's own one is longer.
const LIMIT: Duration = Duration::from_secs(90);

pub(crate) struct Api {
    client: HttpClient,
    url: String,
    token: String,
}

impl Api {
    pub(crate) fn new(url: &str, ca: &Path, token: &str) -> Outcome<Api> {
        let client = Connector::new(Some(ca))?.client();
        Ok(Api { client, url: url.to_owned(), token: format!("Bearer {token}") })
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Outcome<Request<Full<Bytes>>> {
        let body = body.map(ToString::to_string).unwrap_or_default();
        Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url))
            .header("authorization", &self.token)
            .header("content-type", "application/json")
            .body(Full::new(body.into()))
            .map_err(|error| error.to_string())
    }

    /// Sends a request. An error says nothing about its outcome.
    pub(crate) async fn send(
        &self,
        method: Method,
        name: &str,
        body: Option<&Value>,
    ) -> Outcome<(StatusCode, Value)> {
        let path = if name.is_empty() { PATH.to_owned() } else { format!("{PATH}/{name}") };
        let request = self.request(method, &path, body).await?;
        let answer = async {
            let response = self.client.request(request).await.map_err(|error| error.to_string())?;
            let status = response.status();
            let body = response.into_body().collect().await.map_err(|error| error.to_string())?.to_bytes();
            Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
        };
        timeout(LIMIT, answer).await.map_err(|_| "no answer in time".to_owned())?
    }

    /// Reads until there is an answer. A missing object is `None`.
    pub(crate) async fn read(&self, name: &str) -> Outcome<Option<Value>> {
        for _ in 0..600 {
            match self.send(Method::GET, name, None).await {
                Ok((StatusCode::OK, found)) => return Ok(Some(found)),
                Ok((StatusCode::NOT_FOUND, _)) => return Ok(None),
                Ok(_) | Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
        Err("the server answers no reads".to_owned())
    }

    /// Returns the objects of this program.
    pub(crate) async fn list(&self) -> Outcome<Value> {
        let mut all = self.read("").await?.unwrap_or_default();
        let mut items = all.get_mut("items").map(Value::take).unwrap_or_default();
        if let Some(items) = items.as_array_mut() {
            items.retain(|item| item["metadata"]["name"].as_str().is_some_and(|name| name.starts_with("w-")));
        }
        Ok(items)
    }

    /// Returns the version of all objects together, from which a watch can start.
    pub(crate) async fn current(&self) -> Outcome<String> {
        let all = self.read("").await?.unwrap_or_default();
        Ok(all["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned())
    }

    pub(crate) async fn mark_end(&self) -> Outcome {
        while self.read(END).await?.is_none() {
            let _ = self.send(Method::POST, "", Some(&object(END, 0, None))).await;
        }
        Ok(())
    }

    /// Starts to watch all objects, from this version on.
    pub(crate) async fn watch(&self, from: &str) -> Outcome<JsonLines> {
        let path = format!("{PATH}?watch=1&resourceVersion={from}");
        let request = self.request(Method::GET, &path, None).await?;
        let response = self.client.request(request).await.map_err(|error| error.to_string())?;
        if !response.status().is_success() {
            return Err(response.status().to_string());
        }
        Ok(JsonLines::new(response.into_body()))
    }
}

/// Returns an object with this number. `version` is the one that it must have now.
pub(crate) fn object(name: &str, number: u64, version: Option<&str>) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": name, "resourceVersion": version },
        "data": { "number": number.to_string(), "filler": "x".repeat(500) },
    })
}

/// Returns the number of an object.
pub(crate) fn number(object: &Value) -> Option<u64> {
    object["data"]["number"].as_str()?.parse().ok()
}
