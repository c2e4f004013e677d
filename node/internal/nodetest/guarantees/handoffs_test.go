package guarantees_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// handoffCluster is a cluster with three agents for handoff tests.
type handoffCluster struct {
	*nodetest.Cluster
	t *testing.T
}

func runHandoffTest(t *testing.T, test func(*testing.T, handoffCluster)) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Latency: 100 * time.Microsecond}, func(t *testing.T, c *nodetest.Cluster) {
		h := handoffCluster{c, t}
		for _, id := range []string{"ada", "bob", "cy"} {
			m := api.Manifest{AgentID: id, Capabilities: []api.Capability{{Action: "vet", Target: "go"}}, Tools: []string{"git"}, Handoffs: id != "ada"}
			if _, err := h.Nodes[0].Register(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		test(t, h)
	})
}

// held submits a task and leases it to ada through node 0.
func (h handoffCluster) held() api.Lease {
	h.t.Helper()
	h.Nodes[0].MustSubmit(api.TaskSpec{Action: "vet", Target: "go", Input: json.RawMessage(`{"n":1}`)})
	return h.Nodes[0].MustLease("ada")
}

func (h handoffCluster) offer(l api.Lease, change func(*api.Offer)) api.Handoff {
	h.t.Helper()

	o := api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: "bob", Context: api.Pack{Memory: &api.PackMemory{Pending: []api.Note{"step 3"}}}}
	if change != nil {
		change(&o)
	}
	x, err := h.Nodes[0].Offer(h.t.Context(), o)
	if err != nil {
		h.t.Fatal(err)
	}
	return x
}

// The receiver finds an offer in its inbox on another node, accepts it, and gets the task with its
// context. The sender is fenced.
func TestHandoff(t *testing.T) {
	runHandoffTest(t, func(t *testing.T, h handoffCluster) {
		l := h.held()
		const names = 8 // enough to cover all shards
		for i := range names {
			if r := h.Nodes[0].MustReserve(api.NewReservation{AgentID: "ada", TaskID: l.TaskID, Name: fmt.Sprint("name", i)}, 0); r.State != "held" {
				t.Fatalf("%+v", r)
			}
		}
		inbox := make(chan api.Inbox, 1)
		go func() {
			box, err := h.Nodes[1].Inbox(t.Context(), "bob", "", time.Minute)
			if err != nil {
				t.Error(err)
			}
			inbox <- box
		}()
		x := h.offer(l, nil)
		box := <-inbox
		if len(box.Messages) != 1 || box.Messages[0].Handoff.HandoffID != x.HandoffID || box.Messages[0].Handoff.Context.Memory.Pending[0] != "step 3" {
			t.Fatalf("bob's inbox has %+v", box)
		}
		if now := h.Nodes[2].MustTask(l.TaskID); now.State != "running" || now.AgentID != "ada" || now.Epoch != l.Epoch {
			t.Errorf("the offered task is %+v", now)
		}
		if _, err := h.Nodes[0].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "ada", Epoch: l.Epoch}); err != nil {
			t.Errorf("the sender renews: %v", err)
		}
		took, err := h.Nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"})
		if err != nil || took.State != "accepted" || took.Task.Epoch <= l.Epoch || took.Task.Attempt != 1 || string(took.Task.Input) != `{"n":1}` {
			t.Fatalf("%+v %+v, %v", took, took.Task, err)
		}
		if len(took.Reservations) != names || took.Reservations[0].AgentID != "bob" || took.Reservations[0].State != "held" {
			t.Errorf("bob's reservations: %+v", took.Reservations)
		}
		if told := took.Task.Handoff; told == nil || told.WrittenBy != "ada" || !strings.Contains(string(told.Context), "step 3") {
			t.Errorf("bob's handoff context: %+v", told)
		}
		if again, err := h.Nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"}); err != nil || again.Task.Epoch != took.Task.Epoch {
			t.Errorf("accepted again: %+v, %v", again, err)
		}
		if v := h.Nodes[0].MustSettle("ada", l, "complete"); v.Error == nil || v.Error.Code != "stale_lease" {
			t.Errorf("the sender completes: %+v", v)
		}
		if _, err := h.Nodes[1].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "bob", Epoch: took.Task.Epoch}); err != nil {
			t.Errorf("the receiver renews: %v", err)
		}
		if v := h.Nodes[1].MustSettle("bob", *took.Task, "complete"); v.Error != nil {
			t.Errorf("the receiver completes: %+v", v)
		}
		if now := h.Nodes[0].MustTask(l.TaskID); now.Attempts != 1 || now.AgentID != "bob" || len(now.Handoffs) != 1 || now.Handoffs[0].State != "accepted" {
			t.Errorf("the task ends as %+v", now)
		}
		h.Eventually("the finished task's reservations to be released", func() error {
			page, err := h.Nodes[0].Reservations(t.Context(), api.ReservationFilter{TaskID: l.TaskID})
			if err == nil && len(page.Reservations) > 0 {
				err = fmt.Errorf("%+v", page.Reservations)
			}
			return err
		})
		if box, err := h.Nodes[2].Inbox(t.Context(), "bob", box.Seen, time.Second); err != nil || len(box.Messages) != 0 {
			t.Errorf("bob's inbox still has %+v, %v", box, err)
		}
	})
}

// Invalid offers and replies return an error code and change nothing.
func TestHandoffRefusals(t *testing.T) {
	runHandoffTest(t, func(t *testing.T, h handoffCluster) {
		h.Nodes[0].MustRegister("eve", "cook:dinner")
		l := h.held()
		before := h.Nodes[0].MustTask(l.TaskID)
		for want, change := range map[string]func(*api.Offer){
			"handoff_to_self":  func(o *api.Offer) { o.ToAgent = "ada" },
			"unknown_receiver": func(o *api.Offer) { o.ToAgent = "stranger" },
			"receiver_unable":  func(o *api.Offer) { o.ToAgent = "eve" },
			"missing_tools":    func(o *api.Offer) { o.Context.Tools = []string{"git", "browser"} },
			"context_overflow": func(o *api.Offer) { o.Context.Description = strings.Repeat("x", 64<<10) },
			"stale_lease":      func(o *api.Offer) { o.AgentID, o.ToAgent = "bob", "cy" },
			"epoch_missing":    func(o *api.Offer) { o.Epoch = 0 },
			"no_receiver":      func(o *api.Offer) { o.ToAgent, o.ToCapability = "", "cook:dinner" },
			"invalid_handoff":  func(o *api.Offer) { o.ToPerson = "ann" },
			"task_not_found":   func(o *api.Offer) { o.TaskID = o.TaskID[:20] + "0000000" },
		} {
			o := api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: "bob"}
			change(&o)
			if _, err := h.Nodes[1].Offer(t.Context(), o); nodetest.Code(err) != want {
				t.Errorf("%v, want %s", err, want)
			}
		}
		if now := h.Nodes[0].MustTask(l.TaskID); now.State != before.State || now.AgentID != "ada" || now.Epoch != before.Epoch || len(now.Handoffs) != 0 || !now.UpdatedAt.Equal(before.UpdatedAt) {
			t.Errorf("the refused offers left %+v", now)
		}
		x := h.offer(l, nil)
		var e *api.Error
		if _, err := h.Nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: "cy"}); !errors.As(err, &e) || e.Code != "duplicate" || e.Original != x.HandoffID {
			t.Errorf("offered twice: %v", err)
		}
		late := time.Now().Add(time.Hour)
		for want, r := range map[string]api.HandoffReply{"not_the_receiver": {AgentID: "cy"}, "agent_id_missing": {}, "context_overflow": {AgentID: "bob", MaxTokens: 1}} {
			if _, err := h.Nodes[1].AcceptHandoff(t.Context(), x.HandoffID, r); nodetest.Code(err) != want {
				t.Errorf("%+v: %v, want %s", r, err, want)
			}
		}
		if _, err := h.Nodes[1].AcceptHandoff(t.Context(), l.TaskID+"-9", api.HandoffReply{AgentID: "bob", Completion: &late}); nodetest.Code(err) != "handoff_not_found" {
			t.Error(err)
		}
		if r, err := h.Nodes[1].RefuseHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob", Reason: "no time"}); err != nil || r.State != "refused" || r.Reason != "no time" {
			t.Errorf("%+v, %v", r, err)
		}
		if _, err := h.Nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"}); nodetest.Code(err) != "handoff_over" {
			t.Error(err)
		}
		h.Nodes[0].MustSettle("ada", l, "complete")
		if _, err := h.Nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: "cy"}); nodetest.Code(err) != "already_done" {
			t.Error(err)
		}
	})
}

// An offer without a receiver goes to the best agent that accepts handoffs, and to the next one
// after a refusal. An agent at its limit queues the handoff. A person can be the receiver.
func TestHandoffToBest(t *testing.T) {
	runHandoffTest(t, func(t *testing.T, h handoffCluster) {
		l := h.held()
		x := h.offer(l, func(o *api.Offer) { o.ToAgent = "" })
		if x.AnswerBy == nil || !slices.Contains([]string{"bob", "cy"}, x.To) {
			t.Fatalf("offer: %+v", x)
		}
		y, err := h.Nodes[1].RefuseHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: x.To})
		if err != nil || y.State != "offered" || y.To == x.To || y.To == "ada" {
			t.Fatalf("then %+v, %v", y, err)
		}
		// The agent's next lease request accepts the offer.
		took := h.Nodes[2].MustLease(y.To)
		if took.TaskID != l.TaskID || took.Handoff == nil || took.Attempt != 1 {
			t.Fatalf("%s gets %+v", y.To, took)
		}
		m := api.Manifest{AgentID: "dan", MaxTasks: 1, Capabilities: []api.Capability{{Action: "vet", Target: "go"}}}
		if _, err := h.Nodes[0].Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		h.Nodes[0].MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		other := h.Nodes[2].MustLease("dan")
		x, err = h.Nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: y.To, Epoch: took.Epoch, ToAgent: "dan"})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := h.Nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "dan"}); err != nil || got.State != "queued" {
			t.Fatalf("at its limit: %+v, %v", got, err)
		}
		h.Nodes[2].MustSettle("dan", other, "complete")
		dans, err := h.Nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "dan"})
		if err != nil || dans.State != "accepted" {
			t.Fatalf("with free capacity: %+v, %v", dans, err)
		}
		z, err := h.Nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: "dan", Epoch: dans.Task.Epoch, ToPerson: "ann"})
		if err != nil {
			t.Fatal(err)
		}
		box, err := h.Nodes[0].Inbox(t.Context(), "ann", "", 0)
		if err != nil || len(box.Messages) != 1 || box.Messages[0].Handoff.HandoffID != z.HandoffID {
			t.Fatalf("ann's inbox has %+v, %v", box, err)
		}
		anns, err := h.Nodes[1].AcceptHandoff(t.Context(), z.HandoffID, api.HandoffReply{Person: "ann"})
		if err != nil || anns.Task.LeaseSeconds != 86400 || len(anns.Task.Handoff.Earlier) != 2 {
			t.Fatalf("ann gets %+v, %v", anns.Task, err)
		}
		if v := h.Nodes[1].MustSettle("ann", *anns.Task, "complete"); v.Error != nil {
			t.Error(v.Error)
		}
	})
}

// If the sender's lease expires before anyone replies, the next holder gets the handoff context.
func TestHandoffToPool(t *testing.T) {
	runHandoffTest(t, func(t *testing.T, h handoffCluster) {
		zero := 0.001
		h.Nodes[0].MustSubmit(api.TaskSpec{Action: "vet", Target: "go", LeaseSeconds: 1, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: zero}})
		l := h.Nodes[0].MustLease("ada")
		x := h.offer(l, nil)
		next := h.Nodes[1].MustLease("cy")
		if next.TaskID != l.TaskID || next.Attempt != l.Attempt+1 || next.Handoff == nil || next.Handoff.HandoffID != x.HandoffID {
			t.Errorf("cy gets %+v", next)
		}
		if y, err := h.Nodes[2].Handoff(t.Context(), x.HandoffID, 0); err != nil || y.State != "ended" {
			t.Errorf("%+v, %v", y, err)
		}
	})
}

// A handoff survives a leader change at every step, and only one agent holds the task.
func TestHandoffLeadersMove(t *testing.T) {
	runHandoffTest(t, func(t *testing.T, h handoffCluster) {
		l := h.held()
		h.MoveLeaders(1, 2)
		x := h.offer(l, nil)
		h.MoveLeaders(1, 2)
		if _, err := h.Nodes[0].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "ada", Epoch: l.Epoch}); err != nil {
			t.Errorf("the sender renews: %v", err)
		}
		took, err := h.Nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"})
		if err != nil {
			t.Fatal(err)
		}
		h.MoveLeaders(1, 2)
		if _, err := h.Nodes[0].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "ada", Epoch: l.Epoch}); nodetest.Code(err) != "stale_lease" {
			t.Errorf("the sender renews after that: %v", err)
		}
		if again, err := h.Nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"}); err != nil || again.Task.Epoch != took.Task.Epoch {
			t.Errorf("accepted again: %+v, %v", again, err)
		}
		if v := h.Nodes[2].MustSettle("bob", *took.Task, "complete"); v.Error != nil {
			t.Error(v.Error)
		}
	})
}

// The sender completes the task while the receiver accepts it and leadership moves. Exactly one of
// them succeeds.
func TestHandoffRace(t *testing.T) {
	runHandoffTest(t, func(t *testing.T, h handoffCluster) {
		won := map[bool]int{}
		for i := range 40 {
			l := h.held()
			x := h.offer(l, nil)
			if i%8 == 0 {
				go func() {
					for _, n := range h.Nodes {
						k := n.Router()
						for _, v := range k.ID.Voters {
							_ = k.Store.TransferLeader(t.Context(), 1+uint32(i/8%2), v.RaftID) // fails on followers
						}
					}
				}()
			}
			completed := make(chan bool, 1)
			go func() {
				vs, err := h.Nodes[0].Settle(t.Context(), "ada", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete"}})
				completed <- err == nil && vs[0].Error == nil
			}()
			time.Sleep(time.Duration(i%5) * 200 * time.Microsecond) // varies which request arrives first
			took, err := h.Nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"})
			sender := <-completed
			if (err == nil) == sender {
				t.Fatalf("the sender completed: %v; the receiver: %v", sender, err)
			}
			if won[sender]++; err == nil {
				if v := h.Nodes[1].MustSettle("bob", *took.Task, "complete"); v.Error != nil {
					t.Fatal(v.Error)
				}
			}
		}
		t.Logf("the sender was first %d times, the receiver %d times", won[true], won[false])
	})
}
