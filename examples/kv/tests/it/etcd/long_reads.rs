//! Checks the calls that read any number of keys: `RangeStream` and the checksums.

use raft_etcd::messages::{
    HashKVRequest, HashKVResponse, HashRequest, HashResponse, RangeRequest, RangeResponse,
    RangeStreamResponse, SortOrder,
};

use super::calls::{range, revision};
use super::client::{Client, Stream};
use super::servers::{READER, SHORT_LOG, Servers};
use crate::grpc::{Code, Status};

fn open(client: &Client, request: RangeRequest) -> Stream<RangeRequest, RangeStreamResponse> {
    client.stream("KV/RangeStream", request).unwrap()
}

/// Reads the remaining parts, and checks that only the last one has more than keys.
fn merged(stream: Stream<RangeRequest, RangeStreamResponse>) -> Result<RangeResponse, Status> {
    let mut whole = RangeResponse::default();
    for part in stream.rest()? {
        assert_eq!((whole.header, whole.more, whole.count), (None, false, 0));
        let part = part.range_response.unwrap();
        whole = RangeResponse { kvs: [whole.kvs, part.kvs].concat(), ..part };
    }
    Ok(whole)
}

#[test]
fn a_range_stream_shows_one_revision_and_can_exceed_the_budget() {
    let servers = Servers::start(1, &["--max-response-memory", "67108864"]);
    // A stream that isn't read gets a connection of its own.
    let (client, reader) = (&servers.clients[0], servers.connect(0).with("token", READER));
    let small = client.create_all(&["k-0", "k-1", "k-2"], "v");
    let large = "v".repeat(1_400_000);
    let filled = (10..60).map(|number| client.create_all(&[&format!("k{number}")], &large)).max().unwrap();
    let whole = client.call::<_, RangeResponse>("KV/Range", &range("k"));
    assert_eq!(whole.unwrap_err().code(), Code::ResourceExhausted);

    for request in [
        RangeRequest { limit: 5, ..range("k") },
        RangeRequest { limit: 3, revision: small, ..range("k") },
        RangeRequest { limit: -1, keys_only: true, sort_order: SortOrder::Ascend as i32, ..range("k") },
        RangeRequest { count_only: true, ..range("k") },
        RangeRequest { key: "k10".into(), ..RangeRequest::default() },
        range("absent"),
    ] {
        assert!(merged(open(&reader, request.clone())).unwrap() == client.read(&request), "{request:?}");
    }
    for (request, code) in [
        (RangeRequest { sort_order: SortOrder::Descend as i32, ..range("k") }, Code::Unimplemented),
        (RangeRequest { min_mod_revision: 1, ..range("k") }, Code::Unimplemented),
        (RangeRequest { revision: filled + 1, ..range("k") }, Code::OutOfRange),
        (RangeRequest::default(), Code::InvalidArgument),
    ] {
        assert_eq!(merged(open(&reader, request)).unwrap_err().code(), code);
    }

    let mut stream = open(&reader, range("k"));
    let first = stream.next().unwrap().range_response.unwrap().kvs.len();
    client.delete("k59");
    client.create("k99");
    let rest = merged(stream).unwrap();
    assert_eq!((revision(rest.header), rest.count, first + rest.kvs.len()), (filled, 53, 53));
    assert_eq!(rest.kvs.last().unwrap().key, "k59");

    // This fails only if the server waits for its reader.
    let mut stream = open(&reader, range("k"));
    stream.next().unwrap();
    client.compact(client.create("other"));
    assert!(merged(stream).unwrap_err().message().ends_with("has been compacted"));
}

#[test]
fn checksums_are_equal_if_and_only_if_the_keys_are() {
    let servers = Servers::start(3, &SHORT_LOG);
    let [leader, follower, _] = servers.roles();
    let client = &servers.clients[leader];
    let hash = |node: usize, revision| {
        servers.clients[node].call::<_, HashKVResponse>("Maintenance/HashKV", &HashKVRequest { revision })
    };
    let (first, second) = (client.create("a"), client.create("b"));
    let early = hash(leader, first).unwrap().hash;
    assert_eq!(early, 154_956_926, "nodes of different versions must agree");
    assert_ne!(hash(leader, second).unwrap().hash, early);

    servers.isolate(follower);
    client.delete("a");
    servers.leave_behind(follower);
    let last = client.create("c");
    assert_ne!(hash(follower, 0).unwrap().hash, hash(leader, 0).unwrap().hash);
    assert!(hash(follower, last).unwrap_err().message().ends_with("is a future revision"));
    servers.heal(follower);
    servers.wait_for_snapshots(follower, 1);
    assert!(servers.clients[follower].get("c").is_some());
    assert_eq!(hash(follower, first).unwrap().hash, early);

    let latest = hash(leader, 0).unwrap();
    client.compact(second);
    for (node, client) in servers.clients.iter().enumerate() {
        client.get("c");
        let HashKVResponse { hash: sum, compact_revision, hash_revision, .. } = hash(node, 0).unwrap();
        assert_eq!((sum, compact_revision, hash_revision), (latest.hash, second, last));
        assert_eq!(client.call::<_, HashResponse>("Maintenance/Hash", &HashRequest {}).unwrap().hash, sum);
        assert!(hash(node, first).unwrap_err().message().ends_with("has been compacted"));
    }
}
