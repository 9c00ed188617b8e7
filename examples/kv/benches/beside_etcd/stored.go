// The workloads that read many keys, or a long history.

package main

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	storedPrefix       = "/stored/"
	putsPerTransaction = 100
	// The number of transactions that a watch replays. etcd reads up to 1,000 revisions at once.
	replayed = 1000
)

// stored describes the writes before a run: transactions that put these keys in turn, with random values.
type stored struct{ keys, transactions int }

var (
	hotKeys  = stored{100, 1001}
	manyKeys = stored{300_000, 3000}
)

func storedKey(index int) string {
	return fmt.Sprintf("%s%08d", storedPrefix, index)
}

func (s stored) write(ctx context.Context, kv clientv3.KV) error {
	for transaction := 0; transaction < s.transactions; transaction++ {
		puts := make([]clientv3.Op, putsPerTransaction)
		for i := range puts {
			puts[i] = clientv3.OpPut(storedKey((transaction*putsPerTransaction+i)%s.keys), randomValue(valueSize))
		}
		if _, err := kv.Txn(ctx).Then(puts...).Commit(); err != nil {
			return err
		}
	}
	return nil
}

// oldReader reads this number of keys at the revision that has created them.
func oldReader(count int) func(*clientv3.Client, int) request {
	return func(client *clientv3.Client, _ int) request {
		// The first request reads the current revision.
		var revision int64
		return func(ctx context.Context) error {
			response, err := client.Get(ctx, storedKey(0), clientv3.WithRange(storedKey(count)), clientv3.WithRev(revision))
			if err != nil {
				return err
			}
			if len(response.Kvs) != count || (revision != 0 && response.Kvs[count-1].ModRevision != revision) {
				return fmt.Errorf("a range of %d keys at revision %d has returned %v", count, revision, response.Kvs)
			}
			revision = response.Kvs[0].CreateRevision
			return nil
		}
	}
}

// replayer watches the last transactions from their start, until all their events have arrived.
func replayer(client *clientv3.Client, _ int) request {
	return func(ctx context.Context) error {
		now, err := client.Get(ctx, storedKey(0))
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		first, count := now.Header.Revision-replayed+1, 0
		for response := range client.Watch(ctx, storedPrefix, clientv3.WithPrefix(), clientv3.WithRev(first)) {
			for _, event := range response.Events {
				if event.Kv.ModRevision != first+int64(count/putsPerTransaction) || len(event.Kv.Value) != valueSize {
					return fmt.Errorf("event %d from revision %d is wrong: %v", count, first, event)
				}
				count++
			}
			if count == replayed*putsPerTransaction {
				return nil
			}
		}
		return fmt.Errorf("the watch has ended after %d events", count)
	}
}

// sorter reads all of manyKeys in the order of their values.
func sorter(client *clientv3.Client, _ int) request {
	byValue := func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Value, b.Value) }
	return func(ctx context.Context) error {
		order := clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend)
		response, err := client.Get(ctx, storedPrefix, clientv3.WithPrefix(), order)
		if err == nil && (len(response.Kvs) != manyKeys.keys || !slices.IsSortedFunc(response.Kvs, byValue)) {
			return fmt.Errorf("the response with %d keys is incomplete or out of order", len(response.Kvs))
		}
		return err
	}
}
