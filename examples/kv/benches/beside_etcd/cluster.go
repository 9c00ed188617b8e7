// The servers' processes, and their use of CPU and memory.

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	raftKVName = "raft-kv"
	etcdName   = "etcd"
	nodeCount  = 3
	// The unit of CPU time in /proc.
	clockTick = 10 * time.Millisecond
)

// A server is one of the two programs.
type server struct {
	name   string
	binary string
	args   func(self node, all []node) []string
}

// A node has addresses for etcd's clients, for other nodes, and for raft-kv's own API.
type node struct {
	id                 string
	client, peer, http string
	// The address that other nodes dial. It differs from peer if a proxy delays the connections.
	advertised string
	dir        string
}

func raftKVArgs(self node, all []node) []string {
	var members []string
	for _, node := range all {
		members = append(members, node.id+"/"+node.advertised)
	}
	return []string{
		"--id", self.id, "--cluster", strings.Join(members, ","), "--data-dir", self.dir,
		"--etcd-addr", self.client, "--raft-addr", self.peer, "--http-addr", self.http, "--log-to", "stderr",
	}
}

func etcdArgs(self node, all []node) []string {
	var members []string
	for _, node := range all {
		members = append(members, node.id+"=http://"+node.advertised)
	}
	client := "http://" + self.client
	return []string{
		"--name", self.id, "--initial-cluster", strings.Join(members, ","), "--data-dir", self.dir,
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", "http://" + self.peer, "--initial-advertise-peer-urls", "http://" + self.advertised,
	}
}

// version returns the server's name and version.
func (s server) version() (string, error) {
	output, err := exec.Command(s.binary, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("can't run %s: %w", s.binary, err)
	}
	line, _, _ := strings.Cut(string(output), "\n")
	return strings.Replace(line, " Version:", "", 1), nil
}

// A cluster is the running nodes of one server.
type cluster struct {
	dir       string
	nodes     []node
	processes []*exec.Cmd
	// The delay in each direction of the connections that a node accepts from its peers, or nil.
	delays  []time.Duration
	proxies []net.Listener
}

// start starts the nodes in a new directory under parent. Call stop even if it fails.
func (c *cluster) start(s server, parent string) (err error) {
	if c.dir, err = os.MkdirTemp(parent, "beside-etcd-"); err != nil {
		return err
	}
	// The proxies listen first, so that they take none of the nodes' ports.
	for range c.delays {
		proxy, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		c.proxies = append(c.proxies, proxy)
	}
	free, err := freeAddresses(3 * nodeCount)
	if err != nil {
		return err
	}
	for i := 0; i < nodeCount; i++ {
		id := strconv.Itoa(i + 1)
		peer, advertised := free[3*i+1], free[3*i+1]
		if c.delays != nil {
			advertised = c.proxies[i].Addr().String()
			go serveProxy(c.proxies[i], peer, c.delays[i])
		}
		c.nodes = append(c.nodes, node{id, free[3*i], peer, free[3*i+2], advertised, filepath.Join(c.dir, id)})
	}
	for _, node := range c.nodes {
		log, err := os.Create(node.dir + ".log")
		if err != nil {
			return err
		}
		defer log.Close()
		args := s.args(node, c.nodes)
		if strings.HasPrefix(s.name, raftKVName) {
			bootstrap := exec.Command(s.binary, append([]string{"bootstrap"}, args...)...)
			if output, err := bootstrap.CombinedOutput(); err != nil {
				return fmt.Errorf("can't bootstrap node %s: %w\n%s", node.id, err, output)
			}
			args = append([]string{"start"}, args...)
		}
		process := exec.Command(s.binary, args...)
		process.Stdout, process.Stderr = log, log
		process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := process.Start(); err != nil {
			return err
		}
		c.processes = append(c.processes, process)
	}
	return nil
}

func freeAddresses(count int) ([]string, error) {
	var addresses []string
	for len(addresses) < count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses, nil
}

// stop kills the nodes and deletes their data.
func (c *cluster) stop() {
	for _, process := range c.processes {
		// These calls fail if the process has ended or was killed, which is the purpose.
		_ = process.Process.Kill()
		_ = process.Wait()
	}
	for _, proxy := range c.proxies {
		proxy.Close()
	}
	if err := os.RemoveAll(c.dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// awaitListeners waits until all nodes accept connections, because the client pauses after a refusal.
func (c *cluster) awaitListeners(ctx context.Context) error {
	for _, node := range c.nodes {
		err := retry(ctx, func(context.Context) error {
			connection, err := net.Dial("tcp", node.client)
			if err != nil {
				return err
			}
			return connection.Close()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) endpoints() (endpoints []string) {
	for _, node := range c.nodes {
		endpoints = append(endpoints, node.client)
	}
	return endpoints
}

// pids returns the process ids in the form that `perf record -p` accepts.
func (c *cluster) pids() string {
	var pids []string
	for _, process := range c.processes {
		pids = append(pids, strconv.Itoa(process.Process.Pid))
	}
	return strings.Join(pids, ",")
}

// logs returns the last lines that each node has printed.
func (c *cluster) logs() (text string) {
	for _, node := range c.nodes {
		if log, _ := os.ReadFile(node.dir + ".log"); len(log) > 0 {
			lines := strings.Split(strings.TrimSpace(string(log)), "\n")
			text += fmt.Sprintf("\nnode %s:\n%s", node.id, strings.Join(lines[max(0, len(lines)-3):], "\n"))
		}
	}
	return text
}

// usage returns the CPU time of all nodes since their start, and the sum of their peak resident memory.
func (c *cluster) usage() (cpu time.Duration, bytes int64, err error) {
	for _, process := range c.processes {
		pid := process.Process.Pid
		// The state follows the name in parentheses. User and system time are 11 and 12 fields later.
		user, err1 := procNumber(pid, "stat", ")", 11)
		system, err2 := procNumber(pid, "stat", ")", 12)
		kib, err3 := procNumber(pid, "status", "VmHWM:", 0)
		if err := errors.Join(err1, err2, err3); err != nil {
			return 0, 0, err
		}
		cpu += time.Duration(user+system) * clockTick
		bytes += kib << 10
	}
	return cpu, bytes, nil
}

// largest returns the highest value among the nodes of a size in /proc/PID/status, in bytes.
func (c *cluster) largest(field string) (bytes int64, err error) {
	for _, process := range c.processes {
		kib, err := procNumber(process.Process.Pid, "status", field+":", 0)
		if err != nil {
			return 0, err
		}
		bytes = max(bytes, kib<<10)
	}
	return bytes, nil
}

// procNumber returns the field with this index after the last marker in a file of /proc.
func procNumber(pid int, file, marker string, index int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, err
	}
	parts := strings.Split(string(text), marker)
	fields := strings.Fields(parts[len(parts)-1])
	if len(parts) < 2 || len(fields) <= index {
		return 0, fmt.Errorf("the process %d has ended", pid)
	}
	return strconv.ParseInt(fields[index], 10, 64)
}
