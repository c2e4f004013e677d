package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// handing is a cluster with three agents for handoff tests.
type handing struct {
	*testCluster
	t *testing.T
}

func startHanding(t *testing.T, change func(*Config)) handing {
	h := handing{startCluster(t, 3, change), t}
	for _, id := range []string{"ada", "bob", "cy"} {
		m := api.Manifest{AgentID: id, Capabilities: []api.Capability{{Action: "vet", Target: "go"}}, Tools: []string{"git"}, Handoffs: id != "ada"}
		if _, err := h.nodes[0].Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

// held submits a task and leases it to ada through node 0.
func (h handing) held() api.Lease {
	h.t.Helper()
	h.submit(h.nodes[0], api.TaskSpec{Action: "vet", Target: "go", Input: json.RawMessage(`{"n":1}`)})
	return h.lease(h.nodes[0], "ada", 10)
}

func (h handing) offer(l api.Lease, change func(*api.Offer)) api.Handoff {
	h.t.Helper()
	x, err := h.offers(l, change)
	if err != nil {
		h.t.Fatal(err)
	}
	return x
}

func (h handing) offers(l api.Lease, change func(*api.Offer)) (api.Handoff, error) {
	o := api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: "bob", Context: api.Pack{Memory: &api.PackMemory{Pending: []api.Note{"step 3"}}}}
	if change != nil {
		change(&o)
	}
	return h.nodes[0].Offer(h.t.Context(), o)
}

// The receiver finds an offer in its inbox on another node, accepts it, and gets the task with its
// context. The sender is fenced.
func TestHandoff(t *testing.T) {
	t.Parallel()
	h := startHanding(t, nil)
	l := h.held()
	const names = 8 // enough to cover all shards
	for i := range names {
		if r := h.hold(h.nodes[0], api.NewReservation{AgentID: "ada", TaskID: l.TaskID, Name: fmt.Sprint("name", i)}, 0); r.State != "held" {
			t.Fatalf("%+v", r)
		}
	}
	inbox := make(chan api.Inbox, 1)
	go func() {
		box, err := h.nodes[1].Inbox(t.Context(), "bob", "", time.Minute)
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
	if now := h.task(h.nodes[2], l.TaskID); now.State != "running" || now.AgentID != "ada" || now.Epoch != l.Epoch {
		t.Errorf("the offered task is %+v", now)
	}
	if _, err := h.nodes[0].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "ada", Epoch: l.Epoch}); err != nil {
		t.Errorf("the sender renews: %v", err)
	}
	took, err := h.nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"})
	if err != nil || took.State != "accepted" || took.Task.Epoch <= l.Epoch || took.Task.Attempt != 1 || string(took.Task.Input) != `{"n":1}` {
		t.Fatalf("%+v %+v, %v", took, took.Task, err)
	}
	if len(took.Reservations) != names || took.Reservations[0].AgentID != "bob" || took.Reservations[0].State != "held" {
		t.Errorf("bob is told that he has %+v", took.Reservations)
	}
	if told := took.Task.Handoff; told == nil || told.WrittenBy != "ada" || !strings.Contains(string(told.Context), "step 3") {
		t.Errorf("bob is told %+v", told)
	}
	if again, err := h.nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"}); err != nil || again.Task.Epoch != took.Task.Epoch {
		t.Errorf("accepted again: %+v, %v", again, err)
	}
	if v := h.settle(h.nodes[0], "ada", l, "complete"); v.Error == nil || v.Error.Code != "stale_lease" {
		t.Errorf("the sender completes: %+v", v)
	}
	if _, err := h.nodes[1].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "bob", Epoch: took.Task.Epoch}); err != nil {
		t.Errorf("the receiver renews: %v", err)
	}
	if v := h.settle(h.nodes[1], "bob", *took.Task, "complete"); v.Error != nil {
		t.Errorf("the receiver completes: %+v", v)
	}
	if now := h.task(h.nodes[0], l.TaskID); now.Attempts != 1 || now.AgentID != "bob" || len(now.Handoffs) != 1 || now.Handoffs[0].State != "accepted" {
		t.Errorf("the task ends as %+v", now)
	}
	h.eventually("nothing is reserved for a task that ended", func() error {
		page, err := h.nodes[0].Reservations(t.Context(), api.ReservationFilter{TaskID: l.TaskID})
		if err == nil && len(page.Reservations) > 0 {
			err = fmt.Errorf("%+v", page.Reservations)
		}
		return err
	})
	if box, err := h.nodes[2].Inbox(t.Context(), "bob", box.Seen, time.Second); err != nil || len(box.Messages) != 0 {
		t.Errorf("bob's inbox still has %+v, %v", box, err)
	}
}

// Invalid offers and replies return an error code and change nothing.
func TestHandoffRefusals(t *testing.T) {
	t.Parallel()
	h := startHanding(t, nil)
	h.register(h.nodes[0], "eve", "cook:dinner")
	l := h.held()
	before := h.task(h.nodes[0], l.TaskID)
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
		if _, err := h.nodes[1].Offer(t.Context(), o); code(err) != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
	if now := h.task(h.nodes[0], l.TaskID); now.State != before.State || now.AgentID != "ada" || now.Epoch != before.Epoch || len(now.Handoffs) != 0 || !now.UpdatedAt.Equal(before.UpdatedAt) {
		t.Errorf("the refused offers left %+v", now)
	}
	x := h.offer(l, nil)
	var e *api.Error
	if _, err := h.nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: "cy"}); !errors.As(err, &e) || e.Code != "duplicate" || e.Original != x.HandoffID {
		t.Errorf("offered twice: %v", err)
	}
	late := time.Now().Add(time.Hour)
	for want, r := range map[string]api.HandoffReply{"not_the_receiver": {AgentID: "cy"}, "agent_id_missing": {}, "context_overflow": {AgentID: "bob", MaxTokens: 1}} {
		if _, err := h.nodes[1].AcceptHandoff(t.Context(), x.HandoffID, r); code(err) != want {
			t.Errorf("%+v: %v, want %s", r, err, want)
		}
	}
	if _, err := h.nodes[1].AcceptHandoff(t.Context(), l.TaskID+"-9", api.HandoffReply{AgentID: "bob", Completion: &late}); code(err) != "handoff_not_found" {
		t.Error(err)
	}
	if r, err := h.nodes[1].RefuseHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob", Reason: "no time"}); err != nil || r.State != "refused" || r.Reason != "no time" {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := h.nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"}); code(err) != "handoff_over" {
		t.Error(err)
	}
	h.settle(h.nodes[0], "ada", l, "complete")
	if _, err := h.nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: "ada", Epoch: l.Epoch, ToAgent: "cy"}); code(err) != "already_done" {
		t.Error(err)
	}
}

// An offer without a receiver goes to the best agent that accepts handoffs, and to the next one
// after a refusal. An agent at its limit queues the handoff. A person can be the receiver.
func TestHandoffToBest(t *testing.T) {
	t.Parallel()
	h := startHanding(t, nil)
	l := h.held()
	x := h.offer(l, func(o *api.Offer) { o.ToAgent = "" })
	if x.AnswerBy == nil || !slices.Contains([]string{"bob", "cy"}, x.To) {
		t.Fatalf("asked is %+v", x)
	}
	y, err := h.nodes[1].RefuseHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: x.To})
	if err != nil || y.State != "offered" || y.To == x.To || y.To == "ada" {
		t.Fatalf("then %+v, %v", y, err)
	}
	// The agent's next lease request accepts the offer.
	took := h.lease(h.nodes[2], y.To, 10)
	if took.TaskID != l.TaskID || took.Handoff == nil || took.Attempt != 1 {
		t.Fatalf("%s gets %+v", y.To, took)
	}
	m := api.Manifest{AgentID: "dan", MaxTasks: 1, Capabilities: []api.Capability{{Action: "vet", Target: "go"}}}
	if _, err := h.nodes[0].Register(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	h.submit(h.nodes[0], api.TaskSpec{Action: "vet", Target: "go"})
	other := h.lease(h.nodes[2], "dan", 10)
	x, err = h.nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: y.To, Epoch: took.Epoch, ToAgent: "dan"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := h.nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "dan"}); err != nil || got.State != "queued" {
		t.Fatalf("at its limit: %+v, %v", got, err)
	}
	h.settle(h.nodes[2], "dan", other, "complete")
	dans, err := h.nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "dan"})
	if err != nil || dans.State != "accepted" {
		t.Fatalf("with room: %+v, %v", dans, err)
	}
	z, err := h.nodes[0].Offer(t.Context(), api.Offer{TaskID: l.TaskID, AgentID: "dan", Epoch: dans.Task.Epoch, ToPerson: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	box, err := h.nodes[0].Inbox(t.Context(), "ann", "", 0)
	if err != nil || len(box.Messages) != 1 || box.Messages[0].Handoff.HandoffID != z.HandoffID {
		t.Fatalf("ann's inbox has %+v, %v", box, err)
	}
	anns, err := h.nodes[1].AcceptHandoff(t.Context(), z.HandoffID, api.HandoffReply{Person: "ann"})
	if err != nil || anns.Task.LeaseSeconds != 86400 || len(anns.Task.Handoff.Earlier) != 2 {
		t.Fatalf("ann gets %+v, %v", anns.Task, err)
	}
	if v := h.settle(h.nodes[1], "ann", *anns.Task, "complete"); v.Error != nil {
		t.Error(v.Error)
	}
}

// If the sender's lease expires before anyone replies, the next holder gets the handoff context.
func TestHandoffToPool(t *testing.T) {
	t.Parallel()
	h := startHanding(t, nil)
	zero := 0.001
	h.submit(h.nodes[0], api.TaskSpec{Action: "vet", Target: "go", LeaseSeconds: 1, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: zero}})
	var x api.Handoff
	l := h.inLease(h.nodes[0], "ada", func(l api.Lease) (err error) {
		x, err = h.offers(l, nil)
		return err
	})
	next := h.lease(h.nodes[1], "cy", 20)
	if next.TaskID != l.TaskID || next.Attempt != l.Attempt+1 || next.Handoff == nil || next.Handoff.HandoffID != x.HandoffID {
		t.Errorf("cy gets %+v", next)
	}
	if y, err := h.nodes[2].Handoff(t.Context(), x.HandoffID, 0); err != nil || y.State != "ended" {
		t.Errorf("%+v, %v", y, err)
	}
}

// A handoff survives a leader change at every step, and only one agent holds the task.
func TestHandoffLeadersMove(t *testing.T) {
	t.Parallel()
	h := startHanding(t, nil)
	l := h.held()
	h.moveLeaders()
	x := h.offer(l, nil)
	h.moveLeaders()
	if _, err := h.nodes[0].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "ada", Epoch: l.Epoch}); err != nil {
		t.Errorf("the sender renews: %v", err)
	}
	took, err := h.nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"})
	if err != nil {
		t.Fatal(err)
	}
	h.moveLeaders()
	if _, err := h.nodes[0].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "ada", Epoch: l.Epoch}); code(err) != "stale_lease" {
		t.Errorf("the sender renews after that: %v", err)
	}
	if again, err := h.nodes[2].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"}); err != nil || again.Task.Epoch != took.Task.Epoch {
		t.Errorf("accepted again: %+v, %v", again, err)
	}
	if v := h.settle(h.nodes[2], "bob", *took.Task, "complete"); v.Error != nil {
		t.Error(v.Error)
	}
}

// The sender completes the task while the receiver accepts it and leadership moves. Exactly one of
// them succeeds.
func TestHandoffRace(t *testing.T) {
	t.Parallel()
	h := startHanding(t, nil)
	won := map[bool]int{}
	for i := range 40 {
		l := h.held()
		x := h.offer(l, nil)
		if i%8 == 0 {
			go func() {
				for _, n := range h.nodes {
					k := n.core.Load()
					for _, v := range k.ID.Voters {
						_ = k.Store.TransferLeader(t.Context(), 1+uint32(i/8%2), v.RaftID) // fails on followers
					}
				}
			}()
		}
		completed := make(chan bool, 1)
		go func() {
			vs, err := h.nodes[0].Settle(t.Context(), "ada", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete"}})
			completed <- err == nil && vs[0].Error == nil
		}()
		time.Sleep(time.Duration(i%5) * 200 * time.Microsecond) // varies which request arrives first
		took, err := h.nodes[1].AcceptHandoff(t.Context(), x.HandoffID, api.HandoffReply{AgentID: "bob"})
		sender := <-completed
		if (err == nil) == sender {
			t.Fatalf("the sender completed: %v; the receiver: %v", sender, err)
		}
		if won[sender]++; err == nil {
			if v := h.settle(h.nodes[1], "bob", *took.Task, "complete"); v.Error != nil {
				t.Fatal(v.Error)
			}
		}
	}
	t.Logf("the sender was first %d times, the receiver %d times", won[true], won[false])
}
