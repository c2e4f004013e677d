package health

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/cluster/upgrade"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/dispatch"
)

// ShardName formats a shard number for responses and metric labels.
func ShardName(s uint32) string { return strconv.FormatUint(uint64(s), 10) }

// stats is one node's contribution to the cluster status.
type stats struct {
	NodeID   string                `json:"node_id"`
	Version  string                `json:"version"`
	Sessions int                   `json:"sessions"`
	Led      []api.ShardStatus     `json:"led"`
	Disk     api.DiskStatus        `json:"disk"`
	Steals   api.Steals            `json:"steals"`
	Formats  upgrade.FormatSupport `json:"formats"`
	Voters   map[uint32][]uint64   `json:"voters,omitempty"` // by shard, sorted, as this node has applied them; nil from older releases

	CertificateExpiresAt *time.Time `json:"certificate_expires_at,omitempty"`

	Streaks []streak.Streak `json:"streaks,omitempty"` // only with a survey

	taskCounts                       // the total of Led, unless the request asked for Shards
	Shards     map[uint32]taskCounts `json:"shards,omitzero"` // nil from older releases
}

// statsRequest asks a node for its stats. Older releases know only the scope.
type statsRequest struct {
	scope
	ByShard bool `json:"by_shard,omitempty"`
	Survey  bool `json:"survey,omitempty"`
}

// queueStats is sent between nodes as JSON without tags, so its field names must not change.
type queueStats struct {
	Queued, Leased, Delayed int
	Oldest                  int64
}

// stateCounts holds task counts by state.
type stateCounts [ledger.NumStates]uint64

// add adds the counts of one shard's ledger.
func (c *stateCounts) add(t *task.Tasks) {
	for state, k := range t.Counts() {
		c[state] += k
	}
}

// overlay recounts tasks that have an in-memory lease as assigned or running instead of ready, as the task
// API does. The lease counts may be out of date, so overlay never subtracts more tasks than are ready.
func (c *stateCounts) overlay(leases map[string]*lease.TableCounts) {
	move := func(to ledger.State, tasks int) {
		k := min(uint64(tasks), c[ledger.StateReady])
		c[ledger.StateReady] -= k
		c[to] += k
	}
	for _, q := range leases {
		move(ledger.StateRunning, q.Running)
		move(ledger.StateAssigned, q.Assigned)
	}
}

// nodeStats returns the part of this node's stats that is not about tasks or agents.
func (n *Health) nodeStats() stats {
	s := stats{NodeID: n.ID.NodeID, Version: n.Cfg.Version, taskCounts: newTaskCounts(), Shards: map[uint32]taskCounts{}, Disk: n.diskStatus()}
	s.CertificateExpiresAt = n.certificate.Expiry()
	s.Formats = n.formats.FormatSupport()
	s.Voters = map[uint32][]uint64{}
	for _, st := range n.Store.Status() {
		s.Voters[st.Shard] = slices.Sorted(slices.Values(st.Voters))
		if st.Leader == n.ID.RaftID {
			led := n.ShardStatus(st.Shard)
			led.Term = st.Term // a later term can have another leader
			s.Led = append(s.Led, led)
		}
	}
	return s
}

func (n *Health) statsHere(_ context.Context, q statsRequest) (stats, error) {
	s := n.nodeStats()
	if caller := q.caller(); caller.Confined() {
		s.Sessions, s.Steals = n.fleetAgents(caller)
	} else {
		s.Sessions, s.Steals = n.agents.Sessions.Count(), n.agents.Dispatcher.Counts.List()
	}
	if q.Survey {
		s.Streaks = n.streaksHere(q.caller())
	}
	err := n.countLed(&s, q)
	return s, err
}

// ShardStatus returns this node's view of a shard.
func (n *Health) ShardStatus(shard uint32) api.ShardStatus {
	out := api.ShardStatus{Shard: shard, Kind: "tasks", Voters: []string{}, Placed: []string{}}
	if shard == spec.ControlShard {
		out.Kind = "control"
	}
	for _, st := range n.Store.Status() {
		if st.Shard != shard {
			continue
		}
		h := n.audit.Head(shard)
		out.Leader, out.Term, out.Commit, out.Applied = n.NodeName(st.Leader), st.Term, st.Commit, st.Applied
		out.Checkpoint, out.JournalBytes = st.CheckpointIndex, st.JournalBytes-st.JournalStart
		if st.LastIndex >= st.FirstIndex {
			out.LogEntries = st.LastIndex - st.FirstIndex + 1
		}
		out.AgreedIndex = st.AgreedIndex
		for _, id := range st.Differ {
			out.Diverged = append(out.Diverged, n.NodeName(id))
		}
		for _, id := range n.members.Laggards.Stuck(shard, n.Cfg.Now()) {
			out.Stuck = append(out.Stuck, n.NodeName(id))
		}
		out.LedgerSize, out.LedgerHead = h.Seq, hex.EncodeToString(h.Hash[:])
		for _, v := range st.Learners {
			out.Learners = append(out.Learners, n.NodeName(v))
		}
		for _, v := range st.Voters {
			out.Voters = append(out.Voters, n.NodeName(v))
			behind := !st.JustElected && !members.CaughtUp(&st, v)
			if st.Leader == n.ID.RaftID && v != n.ID.RaftID && (behind || !n.Peers.Up(v)) {
				out.Lagging = append(out.Lagging, n.NodeName(v))
			}
		}
	}
	n.placeStatus(&out)
	return out
}

// placeStatus adds a shard's intended placement, and whether its replicas are still moving.
func (n *Health) placeStatus(out *api.ShardStatus) {
	p, ok := n.Placement(out.Shard)
	if !ok {
		return
	}
	out.Epoch = p.Epoch
	for _, v := range p.Voters {
		out.Placed = append(out.Placed, n.NodeName(v))
	}
	want, have := slices.Sorted(slices.Values(out.Placed)), slices.Sorted(slices.Values(out.Voters))
	out.Moving = !slices.Equal(want, have)
}

// gather collects stats from every node, including this one.
func (n *Health) gather(ctx context.Context, of statsRequest) (map[uint64]stats, error) {
	ctx, cancel := n.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	all := map[uint64]stats{}
	var mu sync.Mutex
	var wg contain.Group
	for _, v := range n.Others() {
		wg.Go(func() {
			s, err := n.statsOf(ctx, v.RaftID, of)
			if err != nil {
				return // shown as unreachable
			}
			mu.Lock()
			defer mu.Unlock()
			all[v.RaftID] = s
		})
	}
	own, err := n.statsOf(ctx, n.ID.RaftID, of)
	wg.Wait()
	all[n.ID.RaftID] = own
	return all, err
}

// Cluster returns the cluster's status, merged from all nodes' stats. It counts only the tasks and
// agents that the caller may access.
func (n *Health) Cluster(ctx context.Context) (api.Cluster, error) {
	c, _, err := n.cluster(ctx, statsRequest{})
	return c, err
}

// cluster also returns the nodes' stats, which the status adds up.
func (n *Health) cluster(ctx context.Context, of statsRequest) (api.Cluster, map[uint64]stats, error) {
	caller := api.CallerOf(ctx)
	of.scope = scope{caller.Fleet, caller.Hidden()}
	of.ByShard = true
	all, err := n.gather(ctx, of)
	if err != nil {
		return api.Cluster{}, nil, err
	}
	c := api.Cluster{Cluster: n.ID.Cluster, ClusterID: hex.EncodeToString(n.ID.ClusterID[:]), NodeID: n.ID.NodeID, Phase: "member",
		Version: n.Cfg.Version, Nodes: []api.NodeStatus{}, Shards: []api.ShardStatus{}, Queue: []api.QueueStatus{}, Agents: map[string]int{}}
	for _, s := range all {
		c.Steals = dispatch.AddSteals(c.Steals, s.Steals)
	}
	parts, missing := disjointCounts(all, n.Shards())
	sum := newTaskCounts()
	for _, part := range parts {
		sum.add(part)
	}
	c.Tasks = sum.Tasks
	c.DeadLetters = sum.DeadLetters
	c.Unserved = mergeUnserved(parts)
	c.MissingShards = missing
	c.Partial = sum.Partial || len(missing) > 0
	led := newestLeaders(all)
	for shard := range n.Shards() {
		s, ok := led[shard]
		if !ok {
			s = n.ShardStatus(shard)
		}
		if !ok && len(s.Voters) == 0 { // this node has no replica, so it knows only the placement
			s.Voters, s.Moving = s.Placed, false
		}
		s.Moving = s.Moving || votersDisagree(&s, all)
		c.Shards = append(c.Shards, s)
	}
	n.clusterNodes(&c, all)
	factor, _ := n.members.Replication()
	c.Replication = replicationOf(&c, factor)
	c.Growth = n.members.GrowthStatus()
	c.Format, c.Pauses = n.formatStatus(all), n.fleets.LocalPauses(ctx)
	n.clusterQueue(&c, sum.Queue, of.caller())
	return c, all, nil
}

func (n *Health) clusterNodes(c *api.Cluster, all map[uint64]stats) {
	known, membership := map[uint64]ledger.Node{}, map[uint64]control.Member{}
	n.Control.View(func(ctl *control.Control) {
		for _, m := range ctl.Members() {
			membership[m.RaftID] = m
		}
		for _, x := range ctl.Nodes() {
			known[x.RaftID] = x
		}
	})
	for _, v := range n.Members() {
		x := known[v.RaftID]
		s, alive := all[v.RaftID]
		ns := api.NodeStatus{NodeID: v.NodeID, RaftID: fmt.Sprintf("%016x", v.RaftID), APIAddr: x.APIAddr, PeerAddr: x.PeerAddr,
			GossipAddr: x.GossipAddr, State: "unreachable", Role: "member", Version: x.Version}
		if m, ok := membership[v.RaftID]; ok {
			ns.Role, ns.Zone = m.State.String(), m.Zone
		}
		if alive {
			ns.Disk, ns.CertificateExpiresAt = &s.Disk, s.CertificateExpiresAt
			ns.State, ns.Leads, ns.Agents, ns.Version = "alive", len(s.Led), s.Sessions, s.Version
		}
		c.Nodes = append(c.Nodes, ns)
	}
}

func (n *Health) clusterQueue(c *api.Cluster, queue map[string]queueStats, caller *api.Caller) {
	now := n.LedgerMillis()
	var all []control.Agent
	n.Control.View(func(ctl *control.Control) { all = ctl.Agents() })
	for i := range all {
		all[i].State, _ = n.tracker.ShownState(&all[i])
	}
	links := n.sites.Index()
	count := func(a *control.Agent) {
		if links.OfAgent(a.ID) == nil {
			c.Agents[a.State.String()]++
		}
	}
	confined := caller.Confined()
	all = slices.DeleteFunc(all, func(a control.Agent) bool { // keeps the agents that can work for the caller
		if !confined {
			count(&a)
			return false
		}
		home := n.fleets.HomeOf(&a)
		if home.VisibleTo(caller) {
			count(&a)
		}
		if caller.Fleet == "" {
			return !home.VisibleTo(caller)
		}
		return !n.fleets.Serves(home.Pool(), caller.Fleet)
	})
	for name, q := range queue {
		s := api.QueueStatus{Capability: name, Queued: q.Queued, Leased: q.Leased, Delayed: q.Delayed}
		if q.Oldest > 0 && now > q.Oldest {
			s.OldestSeconds = float64(now-q.Oldest) / 1000
		}
		action, target, _ := api.SplitCapability(name)
		for i := range all {
			if all[i].State == control.AgentHealthy && directory.CanDo(all[i].Capabilities, action, target) {
				s.Workers++
			}
		}
		c.Queue = append(c.Queue, s)
	}
	slices.SortFunc(c.Queue, func(a, b api.QueueStatus) int { return strings.Compare(a.Capability, b.Capability) })
}

// Ready returns nil if this node can serve requests: it knows a leader for every shard and, in a
// new cluster, all shards have the newest format.
func (n *Health) Ready() error {
	if n.Draining.Load() {
		return problem.Draining()
	}
	serving := n.Shards() - 1 // task shards
	for shard := range n.Shards() {
		if id, _ := n.Leaders.Of(shard); id != 0 {
			continue
		}
		serving--
		if shard == spec.ControlShard || serving == 0 || !n.lacksQuorum(shard) {
			return n.NoLeader(shard)
		}
	}
	if n.formats.Bootstrapping() {
		return problem.NotFormed("the shards are being upgraded to this release's format")
	}
	return nil
}

// lacksQuorum reports whether a majority of a shard's voters is unreachable. Such a task shard is lost to every node, so
// a readiness probe that failed for it would take the other shards out of service too.
func (n *Health) lacksQuorum(shard uint32) bool {
	p, _ := n.Placement(shard)
	down := 0
	for _, id := range p.Voters {
		if id != n.ID.RaftID && !n.Peers.Up(id) {
			down++
		}
	}
	return down > len(p.Voters)/2
}

// registerRPCs registers the package's peer RPC handlers.
func (n *Health) registerRPCs() {
	route.Handle(n.Router, route.MethodStats, n.statsHere)
	route.Handle(n.Router, route.MethodFleetStats, n.statsHere)
	route.Handle(n.Router, route.MethodWhy, n.whyHere)
	route.Handle(n.Router, route.MethodQueueAhead, n.aheadHere)
}
