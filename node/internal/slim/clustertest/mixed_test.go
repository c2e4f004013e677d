//go:build quorate_slim

package clustertest_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

var fullBinary = flag.String("quorate", "", "absolute path of a full quorate binary; default is to build one")

// mixed is a cluster of one full node and two slim ones.
type mixed struct {
	*testing.T
	full  *proc.Node
	admin *client.Client // of the full node
	slim  *node.Node
}

func startMixed(t *testing.T) *mixed {
	binary := *fullBinary
	if binary == "" {
		var err error
		binary, err = proc.Build(t.Context(), t.TempDir())
		must(t, err)
	}
	c, err := proc.New(proc.Config{Binary: binary, Nodes: 1, Expect: 3, Shards: 2})
	must(t, err)
	t.Cleanup(c.Close)
	m := &mixed{T: t, full: c.Nodes()[0]}
	must(t, m.full.Start())
	for _, id := range []string{"slim1", "slim2"} {
		cfg := edge(t)
		cfg.NodeID, cfg.BootstrapExpect, cfg.Shards, cfg.Cluster, cfg.Join = id, 3, 2, c.Name(), []string{m.full.Gossip}
		m.slim = open(t, cfg)
	}
	must(t, errors.Join(m.full.AwaitReady(t.Context()), m.slim.AwaitReady(t.Context())))
	m.admin, err = client.New(client.Config{URLs: []string{m.full.URL()}})
	must(t, err)
	t.Cleanup(m.admin.Close)
	_, err = m.slim.Register(t.Context(), api.Manifest{AgentID: "payer", Capabilities: []api.Capability{{Action: "pay", Target: "invoice"}}})
	must(t, err)
	return m
}

// queue submits tasks with and without replicated leases, before any rule exists.
func (m *mixed) queue(amount int) (ids []string) {
	for i := range 8 {
		spec := payment(amount)
		if i%2 == 1 {
			spec.Gate = json.RawMessage(`{"expression":"result.paid > 0"}`)
		}
		eventually(m.T, func() error { // the full node may not be connected yet
			id, err := submit(m.T, m.slim, spec)
			if err == nil {
				ids = append(ids, id)
			}
			return err
		})
	}
	return ids
}

func (m *mixed) lease() []api.Lease {
	got, _ := m.slim.Lease(m.Context(), api.LeaseRequest{AgentID: "payer", Max: 32, WaitSeconds: 1}) // callers check the leases
	return got.Tasks
}

func (m *mixed) complete(l api.Lease, result string) error {
	v, err := m.slim.Settle(m.Context(), "payer", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete, Result: json.RawMessage(result)}})
	if err == nil && v[0].Error != nil {
		return v[0].Error
	}
	return err
}

func (m *mixed) inState(state string, ids ...string) error {
	for _, id := range ids {
		if t, err := m.slim.Task(m.Context(), id, 0); err != nil || t.State != state {
			return fmt.Errorf("task %s is %q, want %s: %v", id, t.State, state, err)
		}
	}
	return nil
}

func hasCode(err error, code string) error {
	if codeOf(err) != code {
		return fmt.Errorf("got %v, want the code %q", err, code)
	}
	return nil
}

// The full node adds a rule and a gate to queued tasks, stops so that slim nodes lead every shard, and returns.
func TestMixedClusterForwardsOrRefuses(t *testing.T) {
	t.Parallel()
	m, ctx := startMixed(t), t.Context()
	_, err := submit(t, m.slim, payment(5))
	must(t, err)
	var held []api.Lease
	eventually(t, func() error {
		if held = m.lease(); len(held) != 1 {
			return errors.New("no lease")
		}
		return nil
	})
	allowed, forbidden := m.queue(5), m.queue(500)
	p, err := m.admin.PutPack(ctx, celPack, "test")
	must(t, err)
	_, err = m.admin.BindFleet(ctx, api.DefaultFleet, []string{p.Name}, "test")
	must(t, err)
	_, err = m.admin.PutGate(ctx, api.NamedGate{Name: "receipt", Gate: receipt})
	must(t, err)
	violates := func() error {
		_, err := submit(t, m.slim, payment(500))
		if err == nil {
			t.Fatal("a slim node accepted a task that violates a rule")
		}
		return hasCode(err, "rule_violated")
	}
	eventually(t, func() error { return doctorSays(t, m.slim, "ok", "limits@1, receipt") })
	eventually(t, violates)

	m.full.Kill()
	eventually(t, func() error { return hasCode(m.complete(held[0], `{"paid":5}`), "no_full_node") })
	eventually(t, func() error { return errors.Join(m.inState("ready", allowed...), m.inState("ready", forbidden...)) })
	_, err = submit(t, m.slim, payment(5))
	wantCode(t, "submit", err, "no_full_node")
	v, err := m.slim.Declare(ctx, []api.ActionRequest{{TaskSpec: api.TaskSpec{Action: "pay", Target: "invoice", IdempotencyKey: "k"}, AgentID: "payer"}}, "test")
	must(t, err)
	wantCode(t, "action", v[0].Error, "no_full_node")
	if got := m.lease(); len(got) > 0 {
		t.Fatalf("leased without evaluating the rules: %+v", got)
	}
	must(t, doctorSays(t, m.slim, "fail", "limits@1, receipt"))

	must(t, m.full.Start())
	eventually(t, violates)
	m.finish(held[0], allowed, forbidden)
}

// finish checks that the queued tasks are judged once the full node is back.
func (m *mixed) finish(held api.Lease, allowed, forbidden []string) {
	var leases []api.Lease
	eventually(m.T, func() error {
		if leases = append(leases, m.lease()...); len(leases) < len(allowed) {
			return fmt.Errorf("%d of %d tasks are leased", len(leases), len(allowed))
		}
		return m.inState("cancelled", forbidden...)
	})
	for _, l := range append(leases[2:], held) {
		eventually(m.T, func() error { return errors.Join(m.complete(l, `{"paid":5}`), m.inState("completed", l.TaskID)) })
	}
	for i, result := range []string{`{"paid":6}`, `{}`} {
		eventually(m.T, func() error {
			err := m.complete(leases[i], result)
			if t, _ := m.slim.Task(m.Context(), leases[i].TaskID, 0); t.State == "completed" || !strings.Contains(t.LastError, "receipt: ") {
				return fmt.Errorf("after the result %s, the task is %s with the error %q: %v", result, t.State, t.LastError, err)
			}
			return nil
		})
	}
}
