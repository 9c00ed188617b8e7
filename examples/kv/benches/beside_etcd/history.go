// Measures the memory of one cluster while its history grows. Both servers get the same requests.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
)

// The stages of a run, in order. etcd shortens its Raft log after every 100,000 entries, so each stage ends
// at the same point of that cycle.
var stages = []row{
	{title: "100,000 puts", clients: 500, requests: 200, newClient: putter},
	{title: "200,000 puts", clients: 500, requests: 200, newClient: putter},
	{title: "300,000 puts", clients: 500, requests: 200, newClient: putter},
	{title: "then 100,000 reads", clients: 500, requests: 200, newClient: reader},
	{title: "600,000 puts", clients: 500, requests: 600, newClient: putter},
}

// The cost of a revision is the growth between these stages, in which neither server compacts its history.
const firstStage, lastStage = 0, 2

// A footprint is the memory of the largest node, in bytes.
type footprint struct {
	resident float64
	// Without mapped files, which the kernel can evict. etcd maps its database.
	anonymous float64
}

// grow returns the footprint after each stage.
func grow(ctx context.Context, o options, s server) (footprints []footprint, err error) {
	err = withSetup(ctx, o, s, stages[0], func(ctx context.Context, setup setup) error {
		for _, stage := range stages {
			if _, err := measure(ctx, o, setup.cluster, setup.senders(stage), stage); err != nil {
				return err
			}
			resident, err1 := setup.cluster.largest("VmRSS")
			anonymous, err2 := setup.cluster.largest("RssAnon")
			if err := errors.Join(err1, err2); err != nil {
				return err
			}
			fmt.Fprintf(os.Stderr, " %d", resident>>20)
			footprints = append(footprints, footprint{float64(resident), float64(anonymous)})
		}
		return nil
	})
	return footprints, err
}

func history(ctx context.Context, o options) error {
	runs := map[string][][]footprint{}
	order := slices.Clone(o.servers)
	for round := 1; round <= o.rounds; round++ {
		for _, s := range order {
			fmt.Fprintf(os.Stderr, "round %d, %-8s", round, s.name)
			footprints, err := grow(ctx, o, s)
			if err != nil {
				fmt.Fprintln(os.Stderr)
				return fmt.Errorf("%s failed: %w", s.name, err)
			}
			fmt.Fprintln(os.Stderr, " MiB")
			runs[s.name] = append(runs[s.name], footprints)
		}
		slices.Reverse(order)
	}
	header := []string{"largest node, median"}
	for _, s := range o.servers {
		header = append(header, s.name+", resident", s.name+", anonymous")
	}
	printHeader(header...)
	printRow := func(title string, of func([]footprint) footprint, unit float64) {
		cells := []string{title}
		for _, s := range o.servers {
			var resident, anonymous []float64
			for _, footprints := range runs[s.name] {
				resident = append(resident, of(footprints).resident/unit)
				anonymous = append(anonymous, of(footprints).anonymous/unit)
			}
			for _, values := range [][]float64{resident, anonymous} {
				cells = append(cells, fmt.Sprintf("%.0f", median(values)))
			}
		}
		printCells(cells...)
	}
	for index, stage := range stages {
		printRow(stage.title+", MiB", func(all []footprint) footprint { return all[index] }, 1<<20)
	}
	revisions := 0
	for _, stage := range stages[firstStage+1 : lastStage+1] {
		revisions += stage.clients * stage.requests
	}
	printRow("each revision, bytes", func(all []footprint) footprint {
		first, last := all[firstStage], all[lastStage]
		return footprint{last.resident - first.resident, last.anonymous - first.anonymous}
	}, float64(revisions))
	return nil
}
