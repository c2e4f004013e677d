package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// giving is a cluster for remote assignment tests, with one agent on the shard's leader and one on
// another node.
type giving struct {
	*testCluster
	lead, far, third *Node
}

func newGiving(t *testing.T, here, there float64) *giving {
	c := startCluster(t, 3, func(cfg *Config) { cfg.Shards, cfg.AutoApprove, cfg.SampleLeases = 1, []string{"vet:go"}, 1 })
	lead, far, third := c.roles(1)
	x := &giving{testCluster: c, lead: c.nodes[lead], far: c.nodes[far], third: c.nodes[third]}
	for agent, rate := range map[string]float64{"here": here, "there": there} {
		m := manifest(agent, 1, "vet:go") // with a limit of 1, the waiting request takes the agent's whole capacity
		m.Capabilities[0].Confidence = &rate
		if _, err := x.lead.Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	c.eventually("both are rated", func() error {
		r := x.lead.core.Load().agents.Rater
		r.Refresh()
		if k := r.Current.Load(); k == nil || k.Card("here") == nil || k.Card("there") == nil {
			return errors.New("not yet")
		}
		return nil
	})
	return x
}

// wait starts a lease request and returns a channel that receives the lease.
func (x *giving) wait(ctx context.Context, n *Node, agent string) <-chan api.Lease {
	out := make(chan api.Lease, 1)
	go func() {
		defer close(out)
		for ctx.Err() == nil {
			ls, err := n.Lease(ctx, api.LeaseRequest{AgentID: agent, WaitSeconds: 60})
			if err != nil && ctx.Err() == nil {
				x.t.Error(err)
				return
			}
			if len(ls.Tasks) > 0 {
				out <- ls.Tasks[0]
				return
			}
		}
	}()
	return out
}

func (x *giving) parked(n *Node, agent string, want bool) {
	x.t.Helper()
	x.eventually(fmt.Sprint(agent, " waits: ", want), func() error {
		k := n.core.Load()
		k.agents.Seats.Lock()
		s := k.agents.Seats.Of[agent]
		k.agents.Seats.Unlock()
		if s == nil && want {
			return errors.New("no seat")
		}
		if s != nil {
			if _, ok := s.Parked(); ok != want {
				return errors.New("not so")
			}
		}
		return nil
	})
}

// known waits until the leader knows that exactly these agents are waiting on other nodes.
func (x *giving) known(agents ...string) {
	x.t.Helper()
	x.eventually("the leader knows who waits elsewhere", func() error {
		if list := slices.Sorted(slices.Values(x.lead.core.Load().agents.Idlers.List())); !slices.Equal(list, agents) {
			return fmt.Errorf("%q", list)
		}
		return nil
	})
}

func (x *giving) why(id, want string) {
	x.t.Helper()
	w, err := x.lead.Why(x.t.Context(), id)
	if err != nil || !strings.Contains(w.Summary, want) {
		x.t.Errorf("%v %+v, want %s", err, w, want)
	}
}

// An agent on another node gets the task if it ranks much higher than the leader's local agent,
// even if the lease is logged. A slightly higher rank is not enough.
func TestRemoteAssignment(t *testing.T) {
	t.Parallel()
	for _, a := range []struct {
		name        string
		here, there float64
		guarantee   string
		verify      []byte
		want        string
	}{{"far better", .3, .9, "", nil, "there"}, {"far better, in the log", .3, .9, "exactly_once", []byte(`{"action":"look","target":"go"}`), "there"},
		{"a little better", .85, .9, "", nil, "here"}, {"worse", .9, .3, "", nil, "here"}} {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel()
			x := newGiving(t, a.here, a.there)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			here, there := x.wait(ctx, x.lead, "here"), x.wait(ctx, x.far, "there")
			x.parked(x.lead, "here", true)
			x.known("there")
			id := x.submit(x.lead, api.TaskSpec{Action: "vet", Target: "go", Guarantee: a.guarantee, IdempotencyKey: "k", Verify: a.verify})
			var got api.Lease
			agent, at := "here", x.lead
			select {
			case got = <-here:
			case got = <-there:
				agent, at = "there", x.far
			}
			if agent != a.want || got.TaskID != id || got.Attempt != 1 {
				why, err := x.lead.Why(ctx, id)
				t.Fatalf("%s got %+v: %+v, %v", agent, got, why, err)
			}
			x.why(id, "given to "+agent+": success ")
			switch a.name {
			case "far better":
				x.why(id, "here ranked lower on success")
			case "a little better":
				x.why(id, "there ranked higher but was not waiting on ")
			}
			if v := x.settle(at, agent, got, "complete"); v.Error != nil {
				t.Error(v.Error)
			}
		})
	}
}

// If the remote agent has stopped waiting, its node returns the task and the local agent gets it in
// the same attempt.
func TestRemoteAssignmentIsReturned(t *testing.T) {
	t.Parallel()
	x := newGiving(t, .3, .9)
	ctx, cancel := context.WithCancel(t.Context())
	x.wait(ctx, x.far, "there")
	x.known("there")
	cancel()
	x.parked(x.far, "there", false)
	here := x.wait(t.Context(), x.lead, "here")
	x.parked(x.lead, "here", true)
	id := x.submit(x.lead, api.TaskSpec{Action: "vet", Target: "go"})
	got := <-here
	if got.TaskID != id || got.Attempt != 1 {
		t.Fatalf("%+v", got)
	}
	x.why(id, "there ranked higher but was not waiting on ")
	if v := x.settle(x.lead, "here", got, "complete"); v.Error != nil {
		t.Error(v.Error)
	}
}

// If no agent waits on the leader, remote agents get tasks in rank order.
func TestRemoteAssignmentFollowsRank(t *testing.T) {
	t.Parallel()
	x := newGiving(t, .3, .9)
	there, here := x.wait(t.Context(), x.far, "there"), x.wait(t.Context(), x.third, "here")
	x.known("here", "there")
	first := x.submit(x.lead, api.TaskSpec{Action: "vet", Target: "go"})
	if got := <-there; got.TaskID != first || got.Attempt != 1 {
		t.Fatalf("%+v", got)
	}
	x.why(first, "given to there: success ")
	second := x.submit(x.lead, api.TaskSpec{Action: "vet", Target: "go"})
	if got := <-here; got.TaskID != second || got.Attempt != 1 {
		t.Fatalf("%+v", got)
	}
}
