// The tables, in Markdown.

package main

import (
	"fmt"
	"slices"
	"strings"
)

// A series is the runs of one row on one server.
type series struct{ row, server string }

// results has a result for each round of each series.
type results map[series][]result

// A figure is a column of the first table.
type figure struct {
	title  string
	format string
	of     func(result) float64
	// Whether a target is an upper limit.
	isCost bool
}

var (
	rate      = figure{"requests per second", "%.0f", func(r result) float64 { return r.rate }, false}
	serverCPU = figure{"servers' CPU µs per request", "%.0f", func(r result) float64 { return r.serverCPU }, true}
	memory    = figure{"servers' peak MiB", "%.0f", func(r result) float64 { return r.memory }, true}
	figures   = []figure{
		rate,
		serverCPU,
		{"client's CPU µs per request", "%.0f", func(r result) float64 { return r.clientCPU }, true},
		{"p50 ms", "%.1f", func(r result) float64 { return r.p50 }, true},
		{"p99 ms", "%.1f", func(r result) float64 { return r.p99 }, true},
		memory,
	}
)

// The targets for raft-kv's figures, as multiples of etcd's.
var targets = []struct {
	row    string
	figure figure
	ratio  float64
}{
	{"put512", rate, 2},
	{"put512", serverCPU, 0.33},
	{"put64", rate, 2},
	{"cas64", rate, 2},
	{"read64", serverCPU, 0.33},
	{"put1", rate, 2.2},
	{"read1", rate, 2.2},
	{"watches", rate, 1.5},
	{"fan10", serverCPU, 0.5},
	{"fan1000", serverCPU, 0.5},
	{"memput", memory, 1},
	{"memcas", memory, 1},
	{"old100", serverCPU, 0.5},
	{"old10", serverCPU, 0.5},
	{"replayhot", serverCPU, 0.5},
	{"replaywide", serverCPU, 0.5},
	{"sort", serverCPU, 0.67},
	{"renew150", serverCPU, 1},
	{"renew3", serverCPU, 1},
	{"renew64", serverCPU, 0.67},
}

// values returns a figure for each round.
func (all results) values(s series, f figure) (values []float64) {
	for _, result := range all[s] {
		values = append(values, f.of(result))
	}
	return values
}

func median(values []float64) float64 {
	sorted := slices.Clone(values)
	slices.Sort(sorted)
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func printHeader(cells ...string) {
	fmt.Println()
	printCells(cells...)
	fmt.Println(strings.Repeat("|---", len(cells)) + "|")
}

func printCells(cells ...string) {
	fmt.Println("|", strings.Join(cells, " | "), "|")
}

func (all results) printFigures(o options) {
	header := []string{o.servers[0].name}
	for _, other := range o.servers[1:] {
		header[0] += " (" + other.name + ")"
	}
	for _, figure := range figures {
		header = append(header, figure.title)
	}
	printHeader(header...)
	for _, row := range o.rows {
		cells := []string{row.title}
		for _, figure := range figures {
			text := func(s server) string {
				return fmt.Sprintf(figure.format, median(all.values(series{row.name, s.name}, figure)))
			}
			cell := text(o.servers[0])
			for _, other := range o.servers[1:] {
				cell += " (" + text(other) + ")"
			}
			cells = append(cells, cell)
		}
		printCells(cells...)
	}
}

func (all results) printRatios(o options) {
	printHeader("as a multiple of etcd", "median", "all rounds", "target", "met")
	for _, row := range o.rows {
		for _, target := range targets {
			if target.row != row.name {
				continue
			}
			ratios := all.values(series{row.name, raftKVName}, target.figure)
			for round, etcd := range all.values(series{row.name, etcdName}, target.figure) {
				ratios[round] /= etcd
			}
			ratio := median(ratios)
			limit, isMet := "at least", ratio >= target.ratio
			if target.figure.isCost {
				limit, isMet = "at most", ratio <= target.ratio
			}
			met := "no"
			if isMet {
				met = "yes"
			}
			printCells(row.title+": "+target.figure.title, fmt.Sprintf("%.2f", ratio),
				fmt.Sprintf("%.2f to %.2f", slices.Min(ratios), slices.Max(ratios)),
				fmt.Sprint(limit, " ", target.ratio), met)
		}
	}
}
