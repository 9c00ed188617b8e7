// The workload that renews leases.

package main

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The time of a renewed lease. A client that renews it once a second does so as often as etcd's client would.
const renewedSeconds = 3

// renewer renews a lease of its own on a stream of its own. Its first request creates both.
func renewer(client *clientv3.Client, _ int) request {
	var stream pb.Lease_LeaseKeepAliveClient
	var id int64
	return func(ctx context.Context) error {
		if stream == nil {
			lease, err := client.Grant(ctx, renewedSeconds)
			if err != nil {
				return err
			}
			id = int64(lease.ID)
			if stream, err = clientv3.RetryLeaseClient(client).LeaseKeepAlive(ctx); err != nil {
				return err
			}
		}
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
			return err
		}
		response, err := stream.Recv()
		if err == nil && response.TTL != renewedSeconds {
			return fmt.Errorf("the lease %x has expired although it was renewed", id)
		}
		return err
	}
}
