package members

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// How long the members must be stable before the cluster grows. Growth cannot be undone, and a single extra node may be
// there only to replace another.
const (
	growAfter        = 15 * time.Second
	growAfterOneNode = time.Hour
)

var _ = ops.Manage(Ops, ops.Kind[api.Growth]{
	Name: "growth", Order: ops.OrderFirst, Put: "set_growth",
	List: ops.Stored(func(n *Members, _ context.Context) (list []api.Growth, _ error) {
		if limit := n.Growth().Limit; limit != 0 {
			list = append(list, api.Growth{MaxTaskShards: int(limit)})
		}
		return list, nil
	}),
})

// SetGrowth limits the number of task shards.
func (n *Members) SetGrowth(ctx context.Context, in api.Growth) (api.Growth, error) {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return in, e
	}
	if err := n.RequireFormat(ctx, ledger.Format4, "the maximum number of task shards"); err != nil {
		return in, err
	}
	c := &control.GrowthLimit{TaskShards: uint32(min(max(in.MaxTaskShards, 0), math.MaxInt32)), By: by}
	err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error {
		return problem.RefusedChange(o).WithHint("shards are never merged; to stop growth, set the current number")
	})
	if err == nil {
		n.Propagate(ctx) // every node's status shows the change
	}
	return in, err
}

// growthTarget returns the number of task shards for a number of members, and how long those must be stable first. The
// number is 0 if the cluster does not grow.
func (n *Members) growthTarget(c *control.Control, members int) (target uint32, after time.Duration) {
	g := c.Growth()
	have := g.Planned().TaskShards()
	factor, _ := c.Replication()
	extra := members - max(factor, int(have), len(n.ID.Voters))
	if extra <= 0 || have == 0 || 2*have > g.Most() || c.Format() < ledger.Format4 {
		return 0, 0
	}
	for target = have; int(target) < members && 2*target <= g.Most(); {
		target *= 2
	}
	if extra == 1 {
		return target, growAfterOneNode
	}
	return target, growAfter
}

// stays reports whether a member holds replicas or is expected to.
func stays(m control.Member) bool {
	return m.State == control.MemberActive || m.State == control.MemberMaintenance || m.State == control.MemberJoining
}

// GrowthStatus returns the growth that is due or in progress, according to this node.
func (n *Members) GrowthStatus() *api.GrowthStatus {
	var members []control.Member
	var target uint32
	var after time.Duration
	n.Control.View(func(c *control.Control) {
		members = c.Members()
		target, after = n.growthTarget(c, countFunc(members, stays))
	})
	g := n.Growth()
	s := &api.GrowthStatus{TaskShards: int(n.OpenTaskShards()), MaxTaskShards: int(g.Most())}
	switch {
	case g.Step == control.GrowthPlace:
		s.Stage, s.Target = api.GrowthCreating, int(g.Target)
	case g.Step == control.GrowthAnnounce:
		s.Stage, s.Target = api.GrowthFencing, int(g.Target)
	case target == 0:
		return s
	default:
		latest := slices.MaxFunc(members, func(a, b control.Member) int { return cmp.Compare(a.SinceMillis, b.SinceMillis) })
		s.Stage, s.Target, s.NotBefore = api.GrowthWaiting, int(target), spec.TimeOf(latest.SinceMillis).Add(after)
	}
	for _, m := range members {
		if m.RaftID != n.ID.RaftID && !n.Peers.Up(m.RaftID) || moving(m) && !g.InProgress() {
			s.WaitsFor = append(s.WaitsFor, m.NodeID)
		}
	}
	return s
}

func countFunc(members []control.Member, is func(control.Member) bool) (count int) {
	for _, m := range members {
		if is(m) {
			count++
		}
	}
	return count
}

// CheckGrowth reports a growth that is due or in progress.
func (n *Members) CheckGrowth(s *api.GrowthStatus, add route.AddCheck) {
	var leaderless []string
	for shard := 1; shard <= s.Target && s.Stage != api.GrowthWaiting; shard++ {
		if leader, _ := n.Leaders.Of(uint32(shard)); leader == 0 {
			leaderless = append(leaderless, strconv.Itoa(shard))
		}
	}
	hint := "growth needs every member: start the nodes that are down, or remove them with quorate node remove ID; the existing shards keep serving"
	allUp := !slices.ContainsFunc(n.Others(), func(x lease.NodeRef) bool { return !n.Peers.Up(x.RaftID) })
	if allUp {
		hint = "every member is up, so growth continues once the replicas are in place; quorate node list shows the progress"
	}
	switch {
	case len(leaderless) > 0:
		add(route.LayerCoordination, "growth", route.CheckWarn, hint+". If most nodes of a new shard are lost permanently, back up the cluster and restore it",
			"%s; no leader yet: shard %s", s.Describe(), strings.Join(leaderless, ", "))
	case len(s.WaitsFor) > 0:
		add(route.LayerCoordination, "growth", route.CheckWarn, hint, "%s", s.Describe())
	case s.Stage != "":
		add(route.LayerCoordination, "growth", route.CheckOK, "", "%s", s.Describe())
	}
}
