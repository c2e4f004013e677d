//go:build integration

package clustertest_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// The record of a task that is canceled or times out names the agent that was running it, although
// the lease is not in the log.
func TestInterruptedAgentIsRecorded(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("w1", "vet:go")
		for _, x := range []struct{ verb, state string }{{"cancel", "cancelled"}, {"timeout", "timed_out"}} {
			spec := api.TaskSpec{Action: "vet", Target: "go"}
			if x.verb == "timeout" {
				spec.Deadline = new(time.Now().Add(time.Second))
			}
			id := n.MustSubmit(spec)
			l := n.MustLease("w1")
			if _, err := n.Start(t.Context(), id, api.Claim{AgentID: "w1", Epoch: l.Epoch}); err != nil {
				t.Fatal(err)
			}
			if x.verb == "cancel" {
				if _, err := n.Cancel(t.Context(), id, "ann", "enough"); err != nil {
					t.Fatal(err)
				}
			}
			c.AwaitState(id, x.state)
			p, err := n.Audit(t.Context(), api.AuditFilter{TaskID: id, Verb: x.verb, Shard: -1})
			if err != nil || len(p.Records) != 1 {
				t.Fatal(p, err)
			}
			if r := p.Records[0]; r.From != "running" || r.To != x.state || r.AgentID != "w1" || r.Epoch != l.Epoch {
				t.Errorf("%+v", r)
			}
		}
	})
}

const secretName = "token=sk-hunter2secret"

func refusedSecret(t *testing.T, what string, e *api.Error) {
	t.Helper()
	if e == nil || e.Code != "secret_in_name" || e.Status != 422 || strings.Contains(e.Detail+e.Hint, "hunter2") {
		t.Errorf("%s: %v", what, e)
	}
}

// A name that contains a secret is rejected wherever it would enter an audit record. Secrets in
// free text are redacted before truncation.
func TestNoSecretInARecord(t *testing.T) {
	const url, key = "https://bob:hunter2secret@host/x", secretName
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		refused := func(what string, e *api.Error) { t.Helper(); refusedSecret(t, what, e) }
		for what, change := range map[string]func(*api.ActionRequest){
			"target":         func(a *api.ActionRequest) { a.Target = url },
			"action":         func(a *api.ActionRequest) { a.Action = key },
			"session":        func(a *api.ActionRequest) { a.SessionID = key },
			"fleet":          func(a *api.ActionRequest) { a.FleetID = key },
			"hook":           func(a *api.ActionRequest) { a.Verify = json.RawMessage(`{"action":"check","target":"` + url + `"}`) },
			"classification": func(a *api.ActionRequest) { a.Compliance = json.RawMessage(`{"data_classification":"` + key + `"}`) },
			"regulation":     func(a *api.ActionRequest) { a.Compliance = json.RawMessage(`{"regulation_refs":["` + key + `"]}`) },
			"agent":          func(a *api.ActionRequest) { a.AgentID = key },
		} {
			a := api.ActionRequest{AgentID: "a1", TaskSpec: api.TaskSpec{Action: "deploy", Target: "web"}}
			change(&a)
			refused(what, n.ExpectDecision(a, api.DecisionRefused).Error)
			if what == "agent" {
				continue
			}
			v, err := n.Submit(ctx, []api.TaskSpec{a.TaskSpec}, "ann")
			if err != nil {
				t.Fatal(err)
			}
			refused(what+" of a task", v[0].Error)
		}
		_, err := n.Register(ctx, api.Manifest{AgentID: key, Capabilities: []api.Capability{{Action: "deploy", Target: "web"}}})
		refused("agent's manifest", problem.From(err))
		_, err = n.Submit(ctx, []api.TaskSpec{{Action: "deploy", Target: "web"}}, key)
		refused("who submits", problem.From(err))

		v := n.ExpectDecision(api.ActionRequest{AgentID: "a1", TaskSpec: api.TaskSpec{Action: "deploy", Target: "web", Approval: []byte(`{"approvers":1}`)}}, api.DecisionWait)
		_, err = n.Approve(ctx, v.TaskID, api.Judgement{By: key})
		refused("who approves", problem.From(err))
		_, err = n.Cancel(ctx, v.TaskID, key, "")
		refused("who cancels", problem.From(err))
		// Truncation at 512 bytes would cut this credential before its @.
		if _, err = n.Cancel(ctx, v.TaskID, "ann", strings.Repeat("x", 512-len("https://bob:hunter2secret")-1)+" "+url); err != nil {
			t.Fatal(err)
		}
		p, err := n.Audit(ctx, api.AuditFilter{Shard: -1, Limit: 1000})
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(p)
		if err != nil || strings.Contains(string(text), "hunter2") || !strings.Contains(string(text), "[redacted]") {
			t.Errorf("records: %s, %v", text, err)
		}
	})
}

// Control operations also reject names that contain a secret.
func TestNoSecretInAControlRecord(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		const key = secretName
		n, ctx := nodetest.Start(t, nodetest.Options{Nodes: 1, Shards: 2}).Nodes[0], t.Context()
		refused := func(what string, e *api.Error) { t.Helper(); refusedSecret(t, what, e) }
		_, err := n.RollbackSession(ctx, key, api.SessionRollback{By: "ann"})
		refused("a session rolled back", problem.From(err))
		for what, change := range map[string]func(fleet, by string) error{
			"a pack": func(_, by string) error {
				_, err := n.PutPack(ctx, api.PackText{Text: string(node.ExamplePack()), By: by})
				return err
			},
			"a pack removed": func(_, by string) error { return n.RemovePack(ctx, "p", by) },
			"a binding": func(fleet, by string) error {
				_, err := n.BindFleet(ctx, api.FleetPacks{FleetID: fleet, By: by})
				return err
			},
			"a retention": func(fleet, by string) error {
				_, err := n.SetRetention(ctx, api.Retention{FleetID: fleet, By: by})
				return err
			},
			"a retention of records": func(fleet, by string) error { return n.RemoveRecordRetention(ctx, fleet, by) },
			"a node": func(id, by string) error {
				_, err := n.AddNode(ctx, id, "127.0.0.1:1", by)
				return err
			},
			"a node removed": func(_, by string) error {
				_, err := n.RemoveNode(ctx, "n9", by)
				return err
			},
		} {
			refused(what+": by", problem.From(change("f1", key)))
			if !strings.HasPrefix(what, "a pack") && !strings.HasPrefix(what, "a node") { // these IDs cannot contain a secret
				refused(what, problem.From(change(key, "ann")))
			}
		}
	})
}
