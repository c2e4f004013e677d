package main

// A node that is cut off from its peers cannot tell that from the loss of the others, and they cannot tell it from a
// stopped node. Only a client that reaches both sides can, so status and doctor compare the nodes' views.

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const cutOffHint = "check the network and firewalls between the nodes' peer addresses; a node catches up by itself once it is connected"

// singleAttempt is a retry timeout that ends before the first retry.
const singleAttempt = time.Millisecond

// lacksShards reports whether the node that responded cannot reach the leader of every shard.
func lacksShards(v *api.Cluster) bool { return len(leaderless(v))+len(v.MissingShards) > 0 }

// readStatus returns the cluster's status, if possible from a node that reaches the leaders.
func readStatus(ctx context.Context, cl *client.Client) (api.Cluster, error) {
	v, err := cl.Cluster(ctx)
	if err == nil && lacksShards(&v) && cl.PreferReady(ctx) {
		return cl.Cluster(ctx)
	}
	return v, err
}

// readDoctor returns the health report, if possible from a node that reaches a majority.
func (f apiFlags) readDoctor(ctx context.Context, cl *client.Client) (api.Doctor, error) {
	d, err := cl.Doctor(ctx)
	if err == nil && peersCheck(&d, "fail") != nil && cl.PreferReady(ctx) {
		d, err = cl.Doctor(ctx)
	}
	peers := peersCheck(&d, "warn")
	if err != nil || peers == nil {
		return d, err
	}
	v, _ := cl.Cluster(ctx) // on error, the nodes are only reported as unreachable
	cutOff := f.cutOffNodes(ctx, cl.URLs(), &v)
	switch len(cutOff) {
	case 0:
	case len(unreachableNodes(&v)):
		peers.Detail = describeCutOff(cutOff)
		peers.Hint = cutOffHint
	default:
		peers.Detail += "; " + describeCutOff(cutOff)
		peers.Hint = "start the stopped nodes, and " + cutOffHint
	}
	return d, nil
}

// peersCheck returns the check of the connections between nodes if it has the given status, or nil.
func peersCheck(d *api.Doctor, status string) *api.DoctorCheck {
	for i, x := range d.Checks {
		if x.Name == api.CheckPeers && x.Status == status {
			return &d.Checks[i]
		}
	}
	return nil
}

func unreachableNodes(v *api.Cluster) (ids []string) {
	for _, n := range v.Nodes {
		if n.State == "unreachable" {
			ids = append(ids, n.NodeID)
		}
	}
	return ids
}

// cutOffNodes returns the nodes that v shows as unreachable, but that respond at one of the addresses and cannot
// reach v's node either.
func (f apiFlags) cutOffNodes(ctx context.Context, urls []string, v *api.Cluster) []string {
	unreachable := unreachableNodes(v)
	if len(unreachable) == 0 || len(urls) < 2 {
		return nil
	}
	views := make([]api.Cluster, len(urls))
	var requests sync.WaitGroup
	f.onNewCA = nil // the command's own client saves a new CA
	for i, url := range urls {
		f.API = []string{url}
		cl, err := f.clientWithRetry(singleAttempt)
		if err != nil {
			continue
		}
		requests.Go(func() {
			defer cl.Close()
			views[i], _ = cl.Cluster(ctx) // a stopped node has no view
		})
	}
	requests.Wait()
	return slices.DeleteFunc(unreachable, func(id string) bool {
		return !slices.ContainsFunc(views, func(own api.Cluster) bool {
			return own.NodeID == id && own.ClusterID == v.ClusterID && slices.Contains(unreachableNodes(&own), v.NodeID)
		})
	})
}

func describeCutOff(ids []string) string {
	if len(ids) == 1 {
		return ids[0] + " is running, but cut off from its peers"
	}
	return strings.Join(ids, ", ") + " are running, but cut off from their peers"
}
