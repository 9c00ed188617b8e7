// Measures the latency on each node while the nodes are far apart.
//
// A proxy in front of each node delays the connections between the nodes. Both servers send the two
// directions of a round trip through different proxies, so a round trip takes the sum of their delays.
// Clients have no delay. Each node has one client that puts and one that reads, all at the same time.

package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// The first node leads. The others are 62 and 70 ms away from it, and 70 ms from each other.
var regionDelays = []time.Duration{31 * time.Millisecond, 31 * time.Millisecond, 39 * time.Millisecond}

// serveProxy passes each connection on to the target, until the listener is closed.
func serveProxy(listener net.Listener, target string, delay time.Duration) {
	for {
		dialer, err := listener.Accept()
		if err != nil {
			return
		}
		node, err := net.Dial("tcp", target)
		if err != nil {
			// The node hasn't started yet, and its peer tries again.
			dialer.Close()
			continue
		}
		go copyLate(node, dialer, delay)
		go copyLate(dialer, node, delay)
	}
}

// copyLate delays each byte without limiting the bandwidth, and passes on the end of the connection.
func copyLate(to, from net.Conn, delay time.Duration) {
	type chunk struct {
		due   time.Time
		bytes []byte
	}
	chunks := make(chan chunk, 4096)
	go func() {
		defer close(chunks)
		buffer := make([]byte, 64<<10)
		for {
			count, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{time.Now().Add(delay), slices.Clone(buffer[:count])}
		}
	}()
	for chunk := range chunks {
		time.Sleep(time.Until(chunk.due))
		if _, err := to.Write(chunk.bytes); err != nil {
			from.Close()
		}
	}
	to.Close()
}

func regions(ctx context.Context, o options) error {
	var servers []server
	for _, s := range o.servers {
		if s.name == raftKVName {
			servers = append(servers, server{raftKVName + " --commit-on-followers", s.binary, committingArgs})
		}
		servers = append(servers, s)
	}
	// The medians of each round, by server and column.
	medians := map[string]*[2 * nodeCount][]float64{}
	for _, s := range servers {
		medians[s.name] = new([2 * nodeCount][]float64)
	}
	order := slices.Clone(servers)
	for round := 1; round <= o.rounds; round++ {
		for _, s := range order {
			figures, err := runInRegions(ctx, o, s)
			if err != nil {
				return fmt.Errorf("%s failed: %w", s.name, err)
			}
			fmt.Fprintf(os.Stderr, "round %d, %s: %.1f ms\n", round, s.name, figures)
			for column, figure := range figures {
				medians[s.name][column] = append(medians[s.name][column], figure)
			}
		}
		slices.Reverse(order)
	}
	printHeader("median in ms", "put on the leader", "62 ms away", "70 ms away",
		"read on the leader", "62 ms away", "70 ms away")
	for _, s := range servers {
		cells := []string{s.name}
		for _, rounds := range medians[s.name] {
			cells = append(cells, fmt.Sprintf("%.0f", median(rounds)))
		}
		printCells(cells...)
	}
	return nil
}

func committingArgs(self node, all []node) []string {
	return append(raftKVArgs(self, all), "--commit-on-followers")
}

// runInRegions returns the median ms of a put on each node of a new cluster, and then those of a read.
func runInRegions(ctx context.Context, o options, s server) (_ []float64, err error) {
	c := cluster{delays: regionDelays}
	defer c.stop()
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w%s", err, c.logs())
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, startTimeout+o.warmUp+o.duration)
	defer cancel()
	if err := c.start(s, o.dir); err != nil {
		return nil, err
	}
	if err := c.awaitListeners(ctx); err != nil {
		return nil, err
	}
	var clients []*clientv3.Client
	for _, endpoint := range c.endpoints() {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		if err != nil {
			return nil, err
		}
		defer client.Close()
		clients = append(clients, client)
	}
	term, err := electFirst(ctx, clients)
	if err != nil {
		return nil, err
	}
	if err := fill(ctx, clients[0], keyCount); err != nil {
		return nil, err
	}
	figures, errs := make([]float64, 2*nodeCount), make(chan error, 2*nodeCount)
	for column := range figures {
		go func(column int) {
			newClient := []func(*clientv3.Client, int) request{putter, reader}[column/nodeCount]
			result, err := measure(ctx, o, &c, []request{newClient(clients[column%nodeCount], column)}, row{})
			figures[column] = result.p50
			errs <- err
		}(column)
	}
	for range figures {
		if err := <-errs; err != nil {
			return nil, err
		}
	}
	status, err := clients[0].Status(ctx, c.nodes[0].client)
	if err == nil && status.RaftTerm != term {
		err = fmt.Errorf("the term has changed from %d to %d during the run", term, status.RaftTerm)
	}
	return figures, err
}

// electFirst makes the first node the leader, and returns its term.
func electFirst(ctx context.Context, clients []*clientv3.Client) (term uint64, err error) {
	err = retry(ctx, func(short context.Context) error {
		status, err := clients[0].Status(short, clients[0].Endpoints()[0])
		if err != nil {
			return err
		}
		if term = status.RaftTerm; status.Leader == status.Header.MemberId {
			return nil
		}
		for _, client := range clients[1:] {
			// etcd refuses this on a follower, and the next status shows whether it has worked.
			_, _ = client.MoveLeader(ctx, status.Header.MemberId)
		}
		return fmt.Errorf("the leader is %x instead of the first node", status.Leader)
	})
	return term, err
}
