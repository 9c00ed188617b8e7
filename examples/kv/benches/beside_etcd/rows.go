// The workloads.

package main

import (
	"context"
	"crypto/rand"
	"fmt"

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
	watches  watches
	// newClient returns the requests of the client with this index.
	newClient func(kv clientv3.KV, index int) request
}

// watches describes the watches of a row.
type watches struct {
	streams, perStream int
	// Whether all watch sharedKey. Otherwise each has a prefix of its own, which no client writes.
	shared bool
}

var rows = []row{
	{"put512", "puts, 512 clients", 512, 0, watches{}, putter},
	{"put64", "puts, 64 clients", 64, 0, watches{}, putter},
	{"cas64", "compare-and-swap with 2 KB, 64 clients", 64, 0, watches{}, swapper},
	{"read64", "linearizable reads, 64 clients", 64, 0, watches{}, reader},
	{"put1", "puts, one client", 1, 0, watches{}, putter},
	{"read1", "linearizable reads, one client", 1, 0, watches{}, reader},
	{"watches", "puts beside 600 streams with 6,000 watches, 64 clients", 64, 0, watches{600, 10, false}, putter},
	{"fan10", "puts of a key with 1,000 watches on 10 streams", 1, 0, watches{10, 100, true}, publisher},
	{"fan1000", "puts of a key with 1,000 watches on 1,000 streams", 1, 0, watches{1000, 1, true}, publisher},
	{"memput", "64,000 puts, 512 clients", 512, 125, watches{}, putter},
	{"memcas", "16,000 compare-and-swaps with 2 KB, 64 clients", 64, 250, watches{}, swapper},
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

func putter(kv clientv3.KV, index int) request {
	value := randomValue(valueSize)
	return func(ctx context.Context) error {
		index = (index + 7) % keyCount
		_, err := kv.Put(ctx, keys[index], value)
		return err
	}
}

func publisher(kv clientv3.KV, _ int) request {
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

func reader(kv clientv3.KV, index int) request {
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
func swapper(kv clientv3.KV, index int) request {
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
