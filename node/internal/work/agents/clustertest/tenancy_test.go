//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// tenantAgent is an agent with a token of its own.
type tenantAgent struct {
	*client.Client
	t  *testing.T
	id string
}

// agentOf registers an agent that can do everything, with an agent token of the given fleet.
func agentOf(c *nodetest.Cluster, n *nodetest.Node, fleet, id string) *tenantAgent {
	c.T().Helper()
	cl, _ := n.ClientAs(api.NewToken{Name: id, Roles: []string{api.RoleAgent}, FleetID: fleet})
	m := nodetest.Manifest(id, 0, "*:*")
	m.Handoffs = true
	a, err := cl.Register(c.T().Context(), m)
	if err != nil || a.FleetID != fleet || a.Dedicated != (fleet != "") {
		c.T().Fatalf("register %s: %+v, %v", id, a.Manifest, err)
	}
	return &tenantAgent{cl, c.T(), id}
}

// lease waits five seconds for tasks.
func (a *tenantAgent) lease() []api.Lease {
	a.t.Helper()
	got, err := a.Lease(a.t.Context(), api.LeaseRequest{AgentID: a.id, Max: 100, WaitSeconds: 5})
	if err != nil {
		a.t.Fatalf("lease for %s: %v", a.id, err)
	}
	return got.Tasks
}

// expect leases tasks, which must have exactly the given fleets and actions, as in "web/build".
func (a *tenantAgent) expect(want ...string) (list []api.Lease) {
	a.t.Helper()
	var got []string
	for more := a.lease(); len(more) > 0; more = a.lease() {
		for _, l := range more {
			list, got = append(list, l), append(got, l.FleetID+"/"+l.Action)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		a.t.Fatalf("%s got %v, want %v", a.id, got, want)
	}
	return list
}

func (a *tenantAgent) settle(l api.Lease, s api.Settlement) string {
	a.t.Helper()
	s.TaskID, s.Epoch = l.TaskID, l.Epoch
	v, err := a.Settle(a.t.Context(), a.id, []api.Settlement{s})
	if err != nil {
		return nodetest.Code(err)
	}
	if v[0].Error != nil {
		return v[0].Error.Code
	}
	return v[0].State
}

var completed = api.Settlement{Verdict: api.VerdictComplete}

func submitTo(c *nodetest.Cluster, fleet, action string) string {
	return c.Submit(api.TaskSpec{FleetID: fleet, Action: action, Target: "it", LeaseSeconds: 600})
}

func putFleet(c *nodetest.Cluster, f api.Fleet) {
	c.T().Helper()
	if _, err := c.Admin.PutFleet(c.T().Context(), f); err != nil {
		c.T().Fatal(err)
	}
}

func expectCode(t *testing.T, err error, want string) {
	t.Helper()
	if got := nodetest.Code(err); got != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

// Two fleets share a capability. Idle agents on every node would take the other fleet's tasks by
// lease, remote assignment or steal, before and after a failover.
func TestFleetsKeepTheirTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		var ids []string
		submit := func() {
			for range 20 {
				ids = append(ids, submitTo(c, "pay", "do"), submitTo(c, "web", "do"))
			}
		}
		submit() // queued before any agent has a fleet
		var mu sync.Mutex
		ran := map[string]int{}
		for i, fleet := range []string{"pay", "web", "pay", "default"} {
			id := fmt.Sprint(fleet, "-", i)
			cl := c.Client(client.Config{URLs: append([]string{c.Nodes[i%3].URL}, c.URLs()...), Token: c.Token(api.NewToken{Name: id, Roles: []string{api.RoleAgent}, FleetID: fleet})})
			c.StartWorker(cl, client.WorkConfig{Manifest: nodetest.Manifest(id, 0, "do:*"), Concurrency: 1, Credit: 1 + 20*(i%2),
				Handler: func(_ context.Context, task *client.Task) (any, error) {
					c.Advance(300 * time.Millisecond)
					mu.Lock()
					defer mu.Unlock()
					ran[task.FleetID+" at "+id]++
					return nil, nil
				}})
		}
		for _, id := range ids {
			c.AwaitState(id, "completed")
		}
		c.RestartAll()
		submit()
		for _, id := range ids {
			c.AwaitState(id, "completed")
		}
		mu.Lock()
		defer mu.Unlock()
		if len(ran) != 3 || ran["pay at pay-0"] == 0 || ran["pay at pay-2"] == 0 || ran["web at web-1"] < 40 {
			t.Errorf("tasks ran as %v", ran)
		}
	})
}

// An idle agent steals unstarted tasks from an agent of its own fleet.
func TestStealWithinAFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		putFleet(c, api.Fleet{FleetID: "pay", Closed: true})
		start := func(n *nodetest.Node, fleet, id string, credit int, h client.Handler) {
			cl, _ := n.ClientAs(api.NewToken{Name: id, Roles: []string{api.RoleAgent}, FleetID: fleet})
			c.StartWorker(cl, client.WorkConfig{Manifest: nodetest.Manifest(id, 0, "do:it"), Concurrency: 1, Credit: credit, Handler: h})
		}
		release := make(chan struct{})
		defer close(release)
		start(c.Nodes[0], "pay", "busy", 2, func(context.Context, *client.Task) (any, error) { <-release; return nil, nil })
		ids := []string{submitTo(c, "pay", "do"), submitTo(c, "pay", "do")}
		c.Eventually("both tasks are held", func() error {
			if k := len(tasksHeldBy(c, "busy")); k != 2 {
				return fmt.Errorf("%d", k)
			}
			return nil
		})
		done := func(context.Context, *client.Task) (any, error) { return nil, nil }
		start(c.Nodes[0], "web", "other", 1, done)
		start(c.Nodes[1], "", "shared", 1, done)
		c.Advance(10 * time.Second)
		if k := len(tasksHeldBy(c, "busy")); k != 2 {
			t.Fatalf("the busy agent kept %d tasks", k)
		}
		start(c.Nodes[2], "pay", "idle", 1, done)
		c.Eventually("the steal", func() error {
			if a, b := c.Task(ids[0]), c.Task(ids[1]); a.AgentID != "idle" && b.AgentID != "idle" {
				return fmt.Errorf("held by %s and %s", a.AgentID, b.AgentID)
			}
			return nil
		})
	})
}

// Closing a fleet takes its queued tasks from shared agents. Only its own agents and its pools get them.
func TestClosedFleetsAndPools(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		shared, gpu := agentOf(c, c.Nodes[0], "", "shared"), agentOf(c, c.Nodes[1], "gpu", "gpu-1")
		submitTo(c, "pay", "early")
		gpu.expect()
		held := shared.expect("pay/early")[0]

		queued := submitTo(c, "pay", "queued")
		v, err := c.Admin.CloseFleet(ctx, api.CloseFleet{FleetID: "pay", DryRun: true})
		if err != nil || v.Closed || len(v.Tokens) != 1 || v.Tokens[0].Name != "shared" || !slices.Equal(v.Agents, []string{"shared"}) {
			t.Fatalf("dry run: %+v, %v", v, err)
		}
		_, err = c.Admin.Fleet(ctx, "pay")
		expectCode(t, err, "resource_not_found")
		if v, err = c.Admin.CloseFleet(ctx, api.CloseFleet{FleetID: "pay"}); err != nil || !v.Closed {
			t.Fatalf("close: %+v, %v", v, err)
		}
		submitTo(c, "web", "open")
		shared.expect("web/open")
		if got := shared.settle(held, completed); got != "task_not_found" {
			t.Errorf("a shared agent settled a closed fleet's task: %s", got)
		}
		expectCode(t, c.Admin.RemoveFleet(ctx, "pay"), "fleet_in_use")
		if why, err := c.Admin.Why(ctx, queued); err != nil || !strings.Contains(why.Summary, "no worker") {
			t.Errorf("why: %+v, %v", why, err)
		}

		putFleet(c, api.Fleet{FleetID: "pay", Closed: true, Pools: []string{"gpu"}})
		for _, fleet := range []string{"pay", "gpu"} { // a shared token cannot join the fleet or its pool
			m := nodetest.Manifest("intruder", 0, "*:*")
			m.FleetID, m.Dedicated = fleet, true
			if _, err := shared.Register(ctx, m); err == nil {
				t.Errorf("a shared token registered an agent in fleet %s", fleet)
			}
		}
		_, err = shared.Lease(ctx, api.LeaseRequest{AgentID: "gpu-1"})
		expectCode(t, err, "agent_of_other_fleet")
		l := gpu.expect("pay/queued")[0]
		_, err = gpu.Cancel(ctx, l.TaskID, "")
		expectCode(t, err, "task_not_found")
		if got := gpu.settle(l, completed); got != "completed" {
			t.Errorf("the pool's agent settled its task: %s", got)
		}
		putFleet(c, api.Fleet{FleetID: "pay"})
		submitTo(c, "pay", "reopened")
		gpu.expect()
		shared.expect("pay/reopened")
	})
}

// Verify, rollback and check tasks and handoffs stay in their fleet.
func TestDerivedWorkStaysInItsFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		pay, peer, web := agentOf(c, n, "pay", "pay-1"), agentOf(c, n, "pay", "pay-2"), agentOf(c, n, "web", "web-1")
		post := func(body string) {
			t.Helper()
			if status, response := n.Fetch("POST", "/v1/tasks", c.AdminToken, body); status != 201 {
				t.Fatal(status, response)
			}
		}
		post(`{"fleet_id":"pay","action":"charge","target":"it","guarantee":"exactly_once","idempotency_key":"k","verify":{"action":"look"},"rollback":{"action":"refund"}}`)
		page, err := c.Admin.Tasks(ctx, api.TaskFilter{})
		if err != nil {
			t.Fatal(err)
		}
		id := page.Tasks[0].TaskID
		approver, _ := n.ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleApprover}, FleetID: "pay"})
		if _, err := approver.Approve(ctx, id, api.Judgement{}); err != nil {
			t.Fatal(err)
		}
		web.expect()
		pay.settle(pay.expect("pay/charge")[0], api.Settlement{Verdict: api.VerdictUnknown})
		web.expect()
		peer.settle(peer.expect("pay/look")[0], api.Settlement{Verdict: api.VerdictComplete, Result: []byte(`{"happened":true}`)})
		c.AwaitState(id, "completed")
		if _, err := c.Admin.Rollback(ctx, id, "", ""); err != nil {
			t.Fatal(err)
		}
		web.expect()
		pay.settle(pay.expect("pay/refund")[0], completed)

		post(`{"fleet_id":"pay","action":"write","target":"it","lease_seconds":600,"gate":{"check":{"action":"review"}}}`)
		l := pay.expect("pay/write")[0]
		_, err = pay.Offer(ctx, api.Offer{TaskID: l.TaskID, AgentID: "pay-1", Epoch: l.Epoch, ToAgent: "web-1"})
		expectCode(t, err, "unknown_receiver")
		_, err = c.Admin.Offer(ctx, api.Offer{TaskID: l.TaskID, AgentID: "pay-1", Epoch: l.Epoch, ToAgent: "web-1"})
		expectCode(t, err, "receiver_unable")
		h, err := pay.Offer(ctx, api.Offer{TaskID: l.TaskID, AgentID: "pay-1", Epoch: l.Epoch})
		if err != nil || h.To != "pay-2" {
			t.Fatalf("offer: %+v, %v", h, err)
		}
		_, err = web.AcceptHandoff(ctx, h.HandoffID, api.HandoffReply{AgentID: "web-1"})
		expectCode(t, err, "handoff_not_found")
		web.expect()
		peer.settle(peer.expect("pay/write")[0], completed)
		web.expect()
		agentOf(c, n, "pay", "pay-3").expect("pay/review")
	})
}

// A token decides the fleet of its agents, and cannot take over or impersonate another fleet's agent.
func TestAgentIDsBelongToOneFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		pay, web := agentOf(c, n, "pay", "pay-1"), agentOf(c, n, "web", "web-1")
		agentOf(c, n, "", "shared")
		register := func(id, fleet string) error {
			m := nodetest.Manifest(id, 0, "*:*")
			m.FleetID = fleet
			_, err := web.Register(ctx, m)
			return err
		}
		expectCode(t, register("web-1", "pay"), "fleet_not_yours")
		for _, id := range []string{"pay-1", "shared"} {
			expectCode(t, register(id, ""), "agent_of_other_fleet")
			expectCode(t, web.Deregister(ctx, id), "agent_of_other_fleet")
			expectCode(t, web.Work(ctx, nodetest.Manifest(id, 0, "*:*"), func(context.Context, *client.Task) (any, error) { return nil, nil }), "agent_of_other_fleet")
			_, err := web.Agent(ctx, id)
			expectCode(t, err, "agent_not_registered")
		}
		if page, err := web.Agents(ctx, api.AgentFilter{}); err != nil || page.Count != 1 || page.Agents[0].AgentID != "web-1" {
			t.Errorf("web lists %+v, %v", page, err)
		}

		// An unregistered name holds an action of fleet pay. Registering that name gives no access to it.
		v := n.MustDeclare(api.ActionRequest{AgentID: "bot", TaskSpec: api.TaskSpec{FleetID: "pay", Action: "send", Target: "it", IdempotencyKey: "k"}})
		namesake := agentOf(c, n, "web", "bot")
		if got := namesake.settle(api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, completed); got != "task_not_found" {
			t.Errorf("settling another fleet's action: %s", got)
		}
		expectCode(t, namesake.Deregister(ctx, "bot"), "<nil>")
		if c.Advance(time.Second); c.Task(v.TaskID).State != "running" {
			t.Errorf("deregistering the namesake left the action %s", c.Task(v.TaskID).State)
		}

		// A shared agent with the fleet's label moves to the fleet's token by registering again.
		m := nodetest.Manifest("legacy", 0, "*:*")
		m.FleetID = "web"
		if _, err := c.Admin.Register(ctx, m); err != nil {
			t.Fatal(err)
		}
		_, err := web.Lease(ctx, api.LeaseRequest{AgentID: "legacy"})
		expectCode(t, err, "agent_not_dedicated")
		expectCode(t, register("legacy", ""), "<nil>")
		submitTo(c, "pay", "do")
		(&tenantAgent{web.Client, t, "legacy"}).expect()
		pay.expect("pay/do")
	})
}

// A fleet's record sets its weight, is validated, and survives a restore.
func TestFleetRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		for _, fleet := range []string{"heavy", "light"} {
			n.MustSubmitMany(400, api.TaskSpec{FleetID: fleet, Action: "do", Target: "it"})
		}
		putFleet(c, api.Fleet{FleetID: "heavy", Weight: 9})
		shared, heavy := agentOf(c, n, "", "shared"), 0
		for range 4 {
			for _, l := range shared.lease() {
				if l.FleetID == "heavy" {
					heavy++
				}
			}
		}
		if heavy < 320 || heavy > 390 {
			t.Errorf("%d of 400 tasks are of the fleet with nine tenths of the weight", heavy)
		}
		for _, f := range []api.Fleet{{FleetID: "a*"}, {FleetID: "a "}, {FleetID: "*", Closed: true}, {FleetID: "a", Weight: 1001}, {FleetID: "a", Pools: []string{"a"}},
			{FleetID: "a", Pools: make([]string, 65)}, {FleetID: "a", Description: strings.Repeat("x", 1025)}, {FleetID: "a", Quota: api.FleetQuota{MaxWaitingTasks: -1}}} {
			_, err := c.Admin.PutFleet(ctx, f)
			expectCode(t, err, "invalid_fleet")
		}
		_, err := c.Admin.PutFleet(ctx, api.Fleet{FleetID: "heavy", Revision: 1})
		expectCode(t, err, "revision_conflict")

		if _, err := c.Admin.PutFleetSettings(ctx, api.FleetSettings{RequireDeclared: true}); err != nil {
			t.Fatal(err)
		}
		putFleet(c, api.Fleet{FleetID: "heavy", Closed: true})
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		_, err = c.Admin.CreateToken(ctx, api.NewToken{Name: "x", Roles: []string{api.RoleAgent}, FleetID: "haevy"})
		expectCode(t, err, "fleet_undeclared")
		for _, l := range agentOf(c, c.Nodes[0], "", "shared-2").lease() {
			if l.FleetID != "light" {
				t.Fatalf("after a restore, a shared agent got a task of the closed fleet %s", l.FleetID)
			}
		}
	})
}

// A fleet's admin manages only the fleet's tokens, and cannot change the fleet's record.
func TestFleetAdminManagesItsTokens(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		admin, _ := n.ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}, FleetID: "web"})
		_, foreign := n.ClientAs(api.NewToken{Name: "bob", Roles: []string{api.RoleViewer}, FleetID: "pay"})
		made, err := admin.CreateToken(ctx, api.NewToken{Name: "worker", Roles: []string{api.RoleAdmin}})
		if err != nil || made.FleetID != "web" {
			t.Fatalf("%+v, %v", made, err)
		}
		_, err = admin.CreateToken(ctx, api.NewToken{Name: "worker", Roles: []string{api.RoleAgent}, FleetID: "pay"})
		expectCode(t, err, "fleet_not_yours")
		if list, err := admin.Tokens(ctx); err != nil || len(list.Tokens) != 2 {
			t.Errorf("%+v, %v", list, err)
		}
		expectCode(t, admin.RevokeToken(ctx, foreign.ID), "token_not_found")
		expectCode(t, admin.RevokeToken(ctx, made.ID), "<nil>")
		for range authn.MaxFleetTokens - 1 {
			if _, err := admin.CreateToken(ctx, api.NewToken{Name: "worker", Roles: []string{api.RoleViewer}}); err != nil {
				t.Fatal(err)
			}
		}
		_, err = admin.CreateToken(ctx, api.NewToken{Name: "worker", Roles: []string{api.RoleViewer}})
		expectCode(t, err, "invalid_token")
		_, err = admin.PutFleet(ctx, api.Fleet{FleetID: "web", Weight: 1000})
		expectCode(t, err, "fleet_not_yours")
	})
}

// A pool agent's actions and reservations are in the fleet of the task that it holds.
func TestPoolAgentActsInTheServedFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		putFleet(c, api.Fleet{FleetID: "pay", Closed: true, Pools: []string{"gpu"}})
		pay, gpu := agentOf(c, c.Nodes[0], "pay", "pay-1"), agentOf(c, c.Nodes[1], "gpu", "gpu-1")
		declare := func(a *tenantAgent, fleet string) (api.ActionVerdict, error) {
			return a.Declare(ctx, api.ActionRequest{AgentID: a.id, TaskSpec: api.TaskSpec{FleetID: fleet, Action: "charge", Target: "card", IdempotencyKey: "k"}})
		}
		_, err := declare(gpu, "pay")
		expectCode(t, err, "fleet_not_yours")
		submitTo(c, "pay", "do")
		gpu.expect("pay/do")
		v, err := declare(gpu, "")
		if err != nil || gpu.settle(api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, completed) != "completed" {
			t.Fatalf("%+v, %v", v, err)
		}
		if again, err := declare(pay, ""); err != nil || again.Decision != api.DecisionDone {
			t.Errorf("the fleet's own agent repeats the action: %+v, %v", again, err)
		}
		if again, err := declare(&tenantAgent{gpu.Client, t, "gpu-1@host"}, ""); err != nil || again.TaskID != v.TaskID {
			t.Errorf("under the name that action run uses: %+v, %v", again, err)
		}
		_, err = declare(&tenantAgent{gpu.Client, t, "script"}, "")
		expectCode(t, err, "invalid_fleet")
		r, err := gpu.Reserve(ctx, api.NewReservation{AgentID: "gpu-1", Name: "db"}, 0)
		if err != nil || r.FleetID != "pay" {
			t.Fatalf("%+v, %v", r, err)
		}
		expectCode(t, gpu.Release(ctx, r.ReservationID, ""), "<nil>")
		if page, err := pay.Reservations(ctx, api.ReservationFilter{}); err != nil || len(page.Reservations) != 0 {
			t.Errorf("after the release: %+v, %v", page, err)
		}
		submitTo(c, "gpu", "own")
		gpu.expect("gpu/own")
		_, err = declare(gpu, "")
		expectCode(t, err, "invalid_fleet")
	})
}
