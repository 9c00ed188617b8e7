// The workloads.

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The number of keys that puts and reads choose from.
	keyCount   = 1000
	keyFormat  = "/keys/%04d"
	valueSize  = 128
	objectSize = 2048
	sharedKey  = "/shared"
)

// A request sends a client's next request, and checks the response.
type request func(ctx context.Context) error

// A row is a workload.
type row struct {
	name    string
	title   string
	clients int
	// The number of requests of each client, or 0 if the run lasts a fixed time.
	requests int
	// The time between the starts of a client's requests, or 0 if each follows the last response at once.
	interval time.Duration
	stored   stored
	watches  watches
	// newClient returns the requests of the client with this index.
	newClient func(kv *clientv3.Client, index int) request
}

// watches describes the watches of a row.
type watches struct {
	streams, perStream int
	// Whether all watch sharedKey. Otherwise each has a prefix of its own, which no client writes.
	shared bool
}

var rows = []row{
	{name: "put512", title: "puts, 512 clients", clients: 512, newClient: putter},
	{name: "put64", title: "puts, 64 clients", clients: 64, newClient: putter},
	{name: "cas64", title: "compare-and-swap with 2 KB, 64 clients", clients: 64, newClient: swapper},
	{name: "read64", title: "linearizable reads, 64 clients", clients: 64, newClient: reader},
	{name: "put1", title: "puts, one client", clients: 1, newClient: putter},
	{name: "read1", title: "linearizable reads, one client", clients: 1, newClient: reader},
	{name: "watches", title: "puts beside 600 streams with 6,000 watches, 64 clients", clients: 64,
		watches: watches{600, 10, false}, newClient: putter},
	{name: "fan10", title: "puts of a key with 1,000 watches on 10 streams", clients: 1,
		watches: watches{10, 100, true}, newClient: publisher},
	{name: "fan1000", title: "puts of a key with 1,000 watches on 1,000 streams", clients: 1,
		watches: watches{1000, 1, true}, newClient: publisher},
	{name: "memput", title: "64,000 puts, 512 clients", clients: 512, requests: 125, newClient: putter},
	{name: "memcas", title: "16,000 compare-and-swaps with 2 KB, 64 clients", clients: 64, requests: 250,
		newClient: swapper},
	{name: "old100", title: "ranges at an old revision, 100 keys with 100,000 changes", clients: 1,
		stored: hotKeys, newClient: oldReader(100)},
	{name: "old10", title: "ranges at an old revision, 10 of these keys", clients: 1,
		stored: hotKeys, newClient: oldReader(10)},
	{name: "replayhot", title: "replays of 1,000 transactions with 100 puts, 100 keys", clients: 1, requests: 9,
		stored: hotKeys, newClient: replayer},
	{name: "replaywide", title: "replays of 1,000 transactions with 100 puts, 300,000 keys", clients: 1,
		requests: 9, stored: manyKeys, newClient: replayer},
	{name: "sort", title: "ranges of 300,000 keys, sorted by value", clients: 1, requests: 6,
		stored: manyKeys, newClient: sorter},
	{name: "renew150", title: "renewals, 150 clients once a second", clients: 150, interval: time.Second,
		newClient: renewer},
	{name: "renew3", title: "renewals, 3 clients 50 times a second", clients: 3, interval: time.Second / 50,
		newClient: renewer},
	{name: "renew64", title: "renewals, 64 clients", clients: 64, newClient: renewer},
	{name: "renew1", title: "renewals, one client", clients: 1, newClient: renewer},
}

var keys = func() (keys [keyCount]string) {
	for i := range keys {
		keys[i] = fmt.Sprintf(keyFormat, i)
	}
	return keys
}()

func randomValue(size int) string {
	value := make([]byte, size)
	rand.Read(value)
	return string(value)
}

func putter(kv *clientv3.Client, index int) request {
	value := randomValue(valueSize)
	return func(ctx context.Context) error {
		index = (index + 7) % keyCount
		_, err := kv.Put(ctx, keys[index], value)
		return err
	}
}

func publisher(kv *clientv3.Client, _ int) request {
	value := randomValue(valueSize)
	return func(ctx context.Context) error {
		_, err := kv.Put(ctx, sharedKey, value)
		return err
	}
}

// awaitEvents extends a request until each watch has its event, so that no server can join events.
func awaitEvents(send request, watches []clientv3.WatchChan) request {
	var version int64
	return func(ctx context.Context) error {
		if err := send(ctx); err != nil {
			return err
		}
		version++
		for _, responses := range watches {
			select {
			case response := <-responses:
				if len(response.Events) != 1 || response.Events[0].Kv.Version != version {
					return fmt.Errorf("a watch expected the version %d, and received %+v", version, response)
				}
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	}
}

func reader(kv *clientv3.Client, index int) request {
	return func(ctx context.Context) error {
		index = (index + 7) % keyCount
		response, err := kv.Get(ctx, keys[index])
		if err == nil && (len(response.Kvs) != 1 || len(response.Kvs[0].Value) != valueSize) {
			return fmt.Errorf("the value of %s is missing", keys[index])
		}
		return err
	}
}

// swapper updates an object of its own with the transaction that Kubernetes' API server sends.
func swapper(kv *clientv3.Client, index int) request {
	key, value := fmt.Sprintf("/registry/pods/default/pod-%d", index), randomValue(objectSize)
	var revision int64
	return func(ctx context.Context) error {
		response, err := kv.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
			Then(clientv3.OpPut(key, value)).
			Else(clientv3.OpGet(key)).
			Commit()
		if err != nil {
			return err
		}
		if !response.Succeeded {
			return fmt.Errorf("%s no longer has the revision %d", key, revision)
		}
		revision = response.Header.Revision
		return nil
	}
}

// fill writes all keys, in transactions that stay below etcd's limit of 128 operations.
func fill(ctx context.Context, kv clientv3.KV, count int) error {
	var puts []clientv3.Op
	for i := 0; i < count; i++ {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf(keyFormat, i), randomValue(valueSize)))
		if len(puts) == 100 || i == count-1 {
			if _, err := kv.Txn(ctx).Then(puts...).Commit(); err != nil {
				return err
			}
			puts = nil
		}
	}
	return nil
}

// watch opens the streams, whose watches last as long as ctx.
func watch(ctx context.Context, clients []*clientv3.Client, w watches) ([]clientv3.WatchChan, error) {
	var watches []clientv3.WatchChan
	for stream := 0; stream < w.streams; stream++ {
		// A watcher has one stream, and a client opens its streams on each node in turn.
		watcher := clientv3.NewWatcher(clients[stream%len(clients)])
		context.AfterFunc(ctx, func() { watcher.Close() })
		for i := 0; i < w.perStream; i++ {
			key, options := sharedKey, []clientv3.OpOption{clientv3.WithCreatedNotify()}
			if !w.shared {
				key, options = fmt.Sprintf("/watched/%d/%d/", stream, i), append(options, clientv3.WithPrefix())
			}
			responses := watcher.Watch(ctx, key, options...)
			if response := <-responses; !response.Created || response.Err() != nil {
				return nil, fmt.Errorf("the watch of %s didn't start: %v", key, response.Err())
			}
			watches = append(watches, responses)
		}
	}
	return watches, nil
}

// checkIdle returns an error if a watch has ended or has received an event.
func checkIdle(watches []clientv3.WatchChan) error {
	for _, responses := range watches {
		select {
		case response := <-responses:
			return fmt.Errorf("an idle watch has ended or received a response: %+v", response)
		default:
		}
	}
	return nil
}
