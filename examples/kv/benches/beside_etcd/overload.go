// Offers each server multiples of its own capacity, whether or not it keeps up.
//
// A write is a transaction that compares all keys several times. So the servers are the bottleneck, although
// the client shares their cores. Meanwhile the client keeps leases alive.

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	comparedKeys = 8000
	comparisons  = 8
	leaseCount   = 20
	leaseSeconds = 5
	// Longer than the servers' own timeouts.
	patient = 15 * time.Second
)

// A load is a multiple of the capacity, and the deadline of each write.
type load struct {
	factor  float64
	timeout time.Duration
}

var loads = []load{{0.5, patient}, {1.2, patient}, {2, patient}, {10, patient}, {2, 2 * time.Second}}

func (l load) String() string {
	if l.timeout == patient {
		return fmt.Sprintf("%g×", l.factor)
	}
	return fmt.Sprintf("%g× within %v", l.factor, l.timeout)
}

// storedKeys returns the number of keys with which each run begins.
func (o options) storedKeys() int {
	if o.overload > 0 {
		return comparedKeys
	}
	return keyCount
}

func comparer(kv *clientv3.Client, index int) request {
	all := make([]clientv3.Cmp, comparisons)
	for i := range all {
		all[i] = clientv3.Compare(clientv3.Version("/keys/"), ">", 0).WithPrefix()
	}
	return func(ctx context.Context) error {
		_, err := kv.Txn(ctx).If(all...).Then(clientv3.OpPut(fmt.Sprint("/done/", index), "")).Commit()
		return err
	}
}

func overload(ctx context.Context, o options) error {
	printHeader("server", "capacity, per second", "offered", "succeeded", "refused", "unknown", "leases lost")
	for _, s := range o.servers {
		capacity, err := run(ctx, o, s, row{clients: 12, newClient: comparer})
		if err != nil {
			return err
		}
		for _, l := range loads {
			cells, err := offer(ctx, o, s, capacity.rate, l)
			if err != nil {
				return fmt.Errorf("%s failed at a load of %v: %w", s.name, l, err)
			}
			printCells(append([]string{s.name, fmt.Sprintf("%.0f", capacity.rate), l.String()}, cells...)...)
		}
	}
	return nil
}

// offer loads a new cluster. It counts the outcomes in the last third of the time, as multiples of the capacity.
func offer(ctx context.Context, o options, s server, capacity float64, l load) (cells []string, err error) {
	var c cluster
	defer c.stop()
	ctx, cancel := context.WithTimeout(ctx, startTimeout+o.overload)
	defer cancel()
	if err := c.start(s, o.dir); err != nil {
		return nil, err
	}
	if err := c.awaitListeners(ctx); err != nil {
		return nil, err
	}
	// The limit on the streams of a connection must not hold back the load.
	clients := make([]*clientv3.Client, 8*o.connections)
	for i := range clients {
		if clients[i], err = clientv3.New(clientv3.Config{Endpoints: c.endpoints(), Logger: zap.NewNop()}); err != nil {
			return nil, err
		}
		defer clients[i].Close()
	}
	var lost, succeeded, refused, unknown atomic.Int64
	err = awaitNodes(ctx, clients[0])
	if err := errors.Join(err, fill(ctx, clients[0], comparedKeys), keepLeases(ctx, clients, &lost)); err != nil {
		return nil, err
	}
	var running sync.WaitGroup
	start := time.Now()
	for sent := 0; time.Since(start) < o.overload && ctx.Err() == nil; sent++ {
		time.Sleep(time.Duration(float64(sent)/capacity/l.factor*float64(time.Second)) - time.Since(start))
		running.Add(1)
		go func(send request) {
			defer running.Done()
			limited, cancel := context.WithTimeout(ctx, l.timeout)
			defer cancel()
			switch err := send(limited); {
			case time.Since(start) < o.overload*2/3:
			case err == nil:
				succeeded.Add(1)
			case errors.Is(err, rpctypes.ErrTooManyRequests):
				refused.Add(1)
			default:
				unknown.Add(1)
			}
		}(comparer(clients[sent%len(clients)], sent%keyCount))
	}
	for _, count := range []*atomic.Int64{&succeeded, &refused, &unknown} {
		cells = append(cells, fmt.Sprintf("%.2f×", float64(count.Load())/(o.overload/3).Seconds()/capacity))
	}
	cells, err = append(cells, fmt.Sprintf("%d of %d", lost.Load(), leaseCount)), ctx.Err()
	cancel()
	running.Wait()
	return cells, err
}

// keepLeases renews leases for as long as ctx lasts, and counts those that their client has to give up.
func keepLeases(ctx context.Context, clients []*clientv3.Client, lost *atomic.Int64) error {
	for i := 0; i < leaseCount; i++ {
		client := clients[i%len(clients)]
		lease, err := client.Grant(ctx, leaseSeconds)
		if err != nil {
			return err
		}
		renewals, err := client.KeepAlive(ctx, lease.ID)
		if err != nil {
			return err
		}
		go func() {
			for range renewals {
			}
			lost.Add(1)
		}()
	}
	return nil
}
