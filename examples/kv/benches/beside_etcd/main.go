// Measures raft-kv beside etcd, with etcd's own client for both. The script `run` builds and starts it.
//
// Each run starts three servers with default settings and no data, on loopback and on the same disk. A client
// sends one request at a time, to each of the three nodes in turn. Clients share a few connections, as the
// goroutines of one program do. After a warm-up, the run counts the completed requests and the CPU time of the
// servers. A request that fails ends the benchmark.
//
// Both servers keep the history of all writes, so the faster one holds more data after the same time. The
// rows that compare memory therefore send a fixed number of writes, and so does -history.
//
// The runs of the two servers alternate, and each round swaps their order. A ratio compares the two runs of
// one round, so that slow changes of the machine cancel out.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

type options struct {
	servers     []server
	rows        []row
	rounds      int
	warmUp      time.Duration
	duration    time.Duration
	overload    time.Duration
	regions     bool
	history     bool
	connections int
	dir         string
}

func parseOptions() (options, error) {
	var o options
	var names []string
	for _, row := range rows {
		names = append(names, row.name)
	}
	all := strings.Join(names, ",")
	raftKV := flag.String("raft-kv", "raft-kv", "the `binary` of raft-kv")
	etcd := flag.String("etcd", "etcd", "the `binary` of etcd")
	only := flag.String("only", "", "measure only this `server`: raft-kv or etcd")
	chosen := flag.String("rows", all, "the `workloads` to measure")
	flag.IntVar(&o.rounds, "rounds", 3, "the number of runs of each server and workload")
	flag.DurationVar(&o.warmUp, "warm-up", time.Second, "the time under load before a run is measured")
	flag.DurationVar(&o.duration, "duration", 4*time.Second, "the measured time of a run")
	flag.DurationVar(&o.overload, "overload", 0, "offer multiples of the capacity instead, each for this time")
	flag.BoolVar(&o.regions, "regions", false, "measure latencies instead, with followers 62 and 70 ms away")
	flag.BoolVar(&o.history, "history", false, "measure the memory while the history grows instead")
	flag.IntVar(&o.connections, "connections", 4, "the number of connections to each node")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Usage: run [OPTION]... [DIR]")
		fmt.Fprintln(os.Stderr, "DIR selects the disk. The default is the directory for temporary files.")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() > 1 {
		return o, fmt.Errorf("unexpected argument %q: options must precede the directory", flag.Arg(1))
	}
	o.dir = flag.Arg(0)
	if o.rounds < 1 || o.connections < 1 || o.duration <= 0 {
		return o, errors.New("-rounds, -connections and -duration must be positive")
	}
	for _, server := range []server{{raftKVName, *raftKV, raftKVArgs}, {etcdName, *etcd, etcdArgs}} {
		if *only == "" || *only == server.name {
			o.servers = append(o.servers, server)
		}
	}
	if len(o.servers) == 0 {
		return o, fmt.Errorf("the server %q is unknown: choose raft-kv or etcd", *only)
	}
	for _, name := range strings.Split(*chosen, ",") {
		index := slices.Index(names, name)
		if index < 0 {
			return o, fmt.Errorf("the row %q is unknown: choose from %s", name, all)
		}
		o.rows = append(o.rows, rows[index])
	}
	return o, nil
}

func benchmark(ctx context.Context) error {
	o, err := parseOptions()
	if err != nil {
		return err
	}
	var versions []string
	for _, server := range o.servers {
		version, err := server.version()
		if err != nil {
			return err
		}
		versions = append(versions, version)
	}
	if o.overload > 0 {
		return overload(ctx, o)
	}
	if o.regions {
		return regions(ctx, o)
	}
	if o.history {
		return history(ctx, o)
	}
	all := results{}
	order := slices.Clone(o.servers)
	for round := 1; round <= o.rounds; round++ {
		for _, row := range o.rows {
			for _, server := range order {
				fmt.Fprintf(os.Stderr, "round %d, %-8s %-8s", round, row.name+",", server.name)
				result, err := run(ctx, o, server, row)
				if err != nil {
					fmt.Fprintln(os.Stderr)
					return fmt.Errorf("%s failed in the row %s: %w", server.name, row.name, err)
				}
				fmt.Fprintf(os.Stderr, ": %.0f per second, %.0f µs of CPU each\n", result.rate, result.serverCPU)
				key := series{row.name, server.name}
				all[key] = append(all[key], result)
			}
		}
		slices.Reverse(order)
	}
	fmt.Printf("\n%s, on %d cores. Rounds: %d of %v each. Figures are medians.\n",
		strings.Join(versions, " and "), runtime.NumCPU(), o.rounds, o.duration)
	all.printFigures(o)
	if len(o.servers) == 2 {
		all.printRatios(o)
	}
	return nil
}

func main() {
	// The kernel kills the servers when the thread that started them ends.
	runtime.LockOSThread()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := benchmark(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "beside_etcd:", err)
		os.Exit(1)
	}
}
