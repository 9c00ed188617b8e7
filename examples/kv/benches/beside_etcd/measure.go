// One run: a workload on a new cluster.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// The time limit for the start of a cluster, including its keys and watches.
const startTimeout = time.Minute

// A result has the figures of one run.
type result struct {
	// Requests per second.
	rate float64
	// CPU time per request, in µs.
	serverCPU, clientCPU float64
	// Latencies, in ms.
	p50, p99 float64
	// The sum of the servers' peak resident memory, in MiB.
	memory float64
}

// A setup is a running cluster with its keys, and the connections and watches of a row.
type setup struct {
	cluster *cluster
	clients []*clientv3.Client
	watches []clientv3.WatchChan
}

// senders returns the requests of each client of a row.
func (s setup) senders(r row) []request {
	senders := make([]request, r.clients)
	for index := range senders {
		senders[index] = r.newClient(s.clients[index%len(s.clients)], index)
	}
	return senders
}

// run measures a row on a new cluster.
func run(ctx context.Context, o options, s server, r row) (figures result, err error) {
	err = withSetup(ctx, o, s, r, func(ctx context.Context, setup setup) (err error) {
		if err := r.stored.write(ctx, setup.clients[0]); err != nil {
			return err
		}
		senders, idle := setup.senders(r), setup.watches
		if r.watches.shared {
			senders[0], idle = awaitEvents(senders[0], setup.watches), nil
		}
		if figures, err = measure(ctx, o, setup.cluster, senders, r); err != nil {
			return err
		}
		return checkIdle(idle)
	})
	return figures, err
}

// withSetup prepares a new cluster for a row, calls use, and stops the cluster.
func withSetup(ctx context.Context, o options, s server, r row,
	use func(context.Context, setup) error) (err error) {
	var c cluster
	defer c.stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			if cause := context.Cause(ctx); cause != nil && cause != err {
				err = fmt.Errorf("%w: %w", cause, err)
			}
			err = fmt.Errorf("%w%s", err, c.logs())
		}
		cancel(nil)
	}()
	late := time.AfterFunc(startTimeout, func() { cancel(fmt.Errorf("not ready after %v", startTimeout)) })
	defer late.Stop()
	if err := c.start(s, o.dir); err != nil {
		return err
	}
	if err := c.awaitListeners(ctx); err != nil {
		return err
	}
	var clients []*clientv3.Client
	for len(clients) < min(o.connections, max(r.clients, r.watches.streams)) {
		// This opens one connection to each node.
		client, err := clientv3.New(clientv3.Config{Endpoints: c.endpoints(), Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		defer client.Close()
		if err := awaitNodes(ctx, client); err != nil {
			return err
		}
		clients = append(clients, client)
	}
	if err := fill(ctx, clients[0], o.storedKeys()); err != nil {
		return err
	}
	watches, err := watch(ctx, clients, r.watches)
	if err != nil {
		return err
	}
	late.Stop()
	fmt.Fprintf(os.Stderr, "(processes %s)", c.pids())
	return use(ctx, setup{&c, clients, watches})
}

// awaitNodes waits until the client has got a linearizable read from each node.
func awaitNodes(ctx context.Context, client *clientv3.Client) error {
	members := map[uint64]bool{}
	return retry(ctx, func(ctx context.Context) error {
		response, err := client.Get(ctx, keys[0])
		if err != nil {
			return err
		}
		if members[response.Header.MemberId] = true; len(members) < nodeCount {
			return fmt.Errorf("only %d nodes respond", len(members))
		}
		return nil
	})
}

// retry repeats a short attempt until it succeeds or ctx ends.
func retry(ctx context.Context, attempt func(context.Context) error) error {
	for {
		short, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
		err := attempt(short)
		cancel()
		if err == nil || sleep(ctx, 10*time.Millisecond) != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(duration):
		return nil
	}
}

// measure runs the clients. It measures the row's number of requests of each, or if that is 0, the time after
// the warm-up.
func measure(ctx context.Context, o options, c *cluster, senders []request, r row) (result, error) {
	requests := r.requests
	// The warm-up includes each client's first request.
	o.warmUp += r.interval
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	before, err := sampleAfter(ctx, 0, c)
	if err != nil {
		return result{}, err
	}
	var counting atomic.Bool
	counting.Store(requests > 0)
	var running sync.WaitGroup
	latencies := make([][]time.Duration, len(senders))
	for index := range latencies {
		running.Add(1)
		go func(index int, send request, latencies *[]time.Duration) {
			defer running.Done()
			// Without a context for each client, all requests would contend for the lock of one.
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			// Clients with an interval are spread evenly over it.
			next := before.time.Add(r.interval * time.Duration(index) / time.Duration(len(senders)))
			for requests == 0 || len(*latencies) < requests {
				if r.interval > 0 && sleep(ctx, time.Until(next)) != nil {
					return
				}
				next = next.Add(r.interval)
				sent := time.Now()
				if err := send(ctx); err != nil {
					cancel(err)
					return
				}
				if counting.Load() {
					*latencies = append(*latencies, time.Since(sent))
				}
			}
		}(index, senders[index], &latencies[index])
	}

	if requests > 0 {
		running.Wait()
		// The slowest node must apply the last writes.
		o.duration = 100 * time.Millisecond
	} else if before, err = sampleAfter(ctx, o.warmUp, c); err != nil {
		return result{}, err
	}
	counting.Store(true)
	after, err := sampleAfter(ctx, o.duration, c)
	if err != nil {
		return result{}, err
	}
	counting.Store(false)
	cancel(nil)
	running.Wait()

	all := slices.Concat(latencies...)
	if len(all) == 0 {
		return result{}, errors.New("no request was completed")
	}
	slices.Sort(all)
	count := float64(len(all))
	return result{
		rate:      count / after.time.Sub(before.time).Seconds(),
		serverCPU: (after.serverCPU - before.serverCPU).Seconds() * 1e6 / count,
		clientCPU: (after.clientCPU - before.clientCPU).Seconds() * 1e6 / count,
		p50:       all[len(all)/2].Seconds() * 1e3,
		p99:       all[len(all)*99/100].Seconds() * 1e3,
		memory:    float64(after.memory) / (1 << 20),
	}, nil
}

// A sample has the counters of all processes at one time.
type sample struct {
	time                 time.Time
	serverCPU, clientCPU time.Duration
	memory               int64
}

// sampleAfter waits, and then reads the counters.
func sampleAfter(ctx context.Context, wait time.Duration, c *cluster) (sample, error) {
	if err := sleep(ctx, wait); err != nil {
		return sample{}, err
	}
	var own syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &own); err != nil {
		return sample{}, err
	}
	cpu, memory, err := c.usage()
	return sample{time.Now(), cpu, time.Duration(own.Utime.Nano() + own.Stime.Nano()), memory}, err
}
