package proc

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	pollInterval  = 50 * time.Millisecond
	probeTimeout  = 20 * time.Second // allows for a loaded machine
	maxProbeBytes = 4 << 20          // response limit; each node, shard or class takes a few hundred bytes
)

// probes is the client for status checks. It shares no connections with the workload.
var probes = &http.Client{
	Timeout:   probeTimeout,
	Transport: &http.Transport{DisableKeepAlives: true},
}

// get sends a GET request and decodes the JSON response into v, unless v is nil.
func (n *Node) get(ctx context.Context, path string, v any) error {
	web, base := n.Prober()
	url := base + path
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Errorf("proc: %w", err)
	}
	resp, err := web.Do(req)
	if err != nil {
		return fmt.Errorf("proc: %w", err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxProbeBytes))
	if err != nil {
		return fmt.Errorf("proc: GET %s: %w", url, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("proc: GET %s: %s: %.300s", url, resp.Status, body)
	}
	if v == nil {
		return nil
	}
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("proc: GET %s: %w", url, err)
	}
	return nil
}

// View returns the node's view of the cluster.
func (n *Node) View(ctx context.Context) (api.Cluster, error) {
	var v api.Cluster
	err := n.get(ctx, "/v1/cluster", &v)
	return v, err
}

// AwaitFormed waits until every running node is ready, reports the same cluster ID, and sees a
// running leader for every shard.
func (c *Cluster) AwaitFormed(ctx context.Context) error {
	var clusterID string
	for _, n := range c.nodes {
		if !n.Running() {
			if p := n.Process(); p != nil {
				return p.exited()
			}
			continue
		}
		err := n.await(ctx, "to see a formed cluster", func(ctx context.Context) error {
			if err := n.get(ctx, "/readyz", nil); err != nil {
				return err
			}
			v, err := n.View(ctx)
			if err != nil {
				return err
			}
			clusterID = cmp.Or(clusterID, v.ClusterID)
			return c.formed(v, clusterID)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// formed returns an error unless view v shows a fully formed cluster.
func (c *Cluster) formed(v api.Cluster, clusterID string) error {
	switch {
	case v.ClusterID == "":
		return fmt.Errorf("proc: %s is %s: %s", v.NodeID, v.Phase, v.Waiting)
	case v.ClusterID != clusterID:
		return fmt.Errorf("proc: two clusters: %s is in %s, others in %s", v.NodeID, v.ClusterID, clusterID)
	case len(v.Shards) < 2:
		return fmt.Errorf("proc: %s sees %d shards: want the control shard and a task shard", v.NodeID, len(v.Shards))
	}
	for _, s := range v.Shards {
		if l := c.Node(s.Leader); s.Leader == "" || l != nil && !l.Running() {
			return fmt.Errorf("proc: %s sees no running leader of shard %d", v.NodeID, s.Shard)
		}
	}
	return nil
}

// Leaders returns each shard's leader, using the highest term reported by any running node.
func (c *Cluster) Leaders(ctx context.Context) (map[uint32]string, error) {
	leaders := map[uint32]string{}
	terms := map[uint32]uint64{}
	var lastErr error
	for _, n := range c.nodes {
		if !n.Running() {
			continue
		}
		v, err := n.View(ctx)
		if err != nil {
			lastErr = err
			continue
		}
		for _, s := range v.Shards {
			if s.Leader != "" && s.Term >= terms[s.Shard] {
				leaders[s.Shard], terms[s.Shard] = s.Leader, s.Term
			}
		}
	}
	if len(leaders) == 0 {
		return nil, fmt.Errorf("proc: no node reports a leader: %w", lastErr)
	}
	return leaders, nil
}

// diagnostics returns diagnostics for a timeout error: the failing health checks of running nodes
// and the exit status of the others.
func (c *Cluster) diagnostics() string {
	var b strings.Builder
	for _, n := range c.nodes {
		if !n.Running() {
			if p := n.Process(); p != nil {
				fmt.Fprintf(&b, "\n%v", p.exited())
			}
			continue
		}
		var d api.Doctor
		if err := n.get(context.Background(), "/v1/doctor", &d); err != nil {
			fmt.Fprintf(&b, "\n%s's doctor: %v", n.ID, err)
			continue
		}
		for _, x := range d.Checks {
			if x.Status == "fail" || x.Status == "warn" {
				fmt.Fprintf(&b, "\n%s's doctor: %s %s: %s", n.ID, x.Name, x.Status, x.Detail)
			}
		}
	}
	return b.String()
}
