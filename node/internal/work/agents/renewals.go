package agents

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of automatic lease renewal.
const (
	maxRenewMillis  = 1_000 // maximum sleep, so that new sessions are noticed
	renewalsAtOnce  = 8     // concurrent requests
	renewalsTimeout = 5 * time.Second
)

// renewLoop renews the leases of all agents with a work session, in batches per shard. After a failover it
// renews all leases immediately and again after lease recovery, so that a holder learns promptly if it lost its
// lease.
func (n *Agents) renewLoop() {
	t := time.NewTimer(maxRenewMillis * time.Millisecond)
	defer t.Stop()
	slots := make(chan struct{}, renewalsAtOnce)
	_, failover := n.Leaders.Of(spec.ControlShard) // closed when any shard changes its leader
	var recheck <-chan time.Time
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-t.C:
		case <-failover:
			_, failover = n.Leaders.Of(spec.ControlShard)
			recheck = time.After(2 * n.PeerTimeout(heldLimit)) // longer than a new leader waits for lease reports
			n.Holds.RenewNow()
		case <-recheck:
			n.Holds.RenewNow()
		}
		wait := int64(maxRenewMillis)
		if agents := n.Sessions.Working(); len(agents) > 0 {
			now := n.NowMillis()
			due, next := n.Holds.ToRenew(agents, now)
			for shard, list := range due {
				n.renewAll(slots, shard, list)
			}
			if next > 0 {
				wait = min(max(next-now, lease.MinRenewMillis), maxRenewMillis)
			}
		}
		t.Reset(time.Duration(wait) * time.Millisecond)
	}
}

func (n *Agents) renewAll(slots chan struct{}, shard uint32, list []lease.RenewRequest) {
	for len(list) > 0 {
		k := min(len(list), cmp.Or(n.Cfg.Thresholds["MaxRenewals"], lease.MaxRenewals))
		batch := list[:k]
		list = list[k:]
		select {
		case slots <- struct{}{}:
		case <-n.Ctx.Done():
			return
		}
		n.Background(func() {
			defer func() { <-slots }()
			ctx, cancel := n.WithPeerTimeout(n.Ctx, renewalsTimeout)
			defer cancel()
			n.claims(ctx, shard, batch)
		})
	}
}

// claimResult is the result of one claim in a batch. An empty Code means that the lease is valid.
type claimResult struct {
	Code        string `json:"c,omitempty"`
	LeaseMillis int64  `json:"l,omitempty"`
}

// claims sends a batch of renewals, starts and progress reports to a shard leader. It drops the leases that
// have ended and notifies their agents. If the request fails, it returns nil, and the next renewal round
// retries.
func (n *Agents) claims(ctx context.Context, shard uint32, list []lease.RenewRequest) []claimResult {
	for i := range list {
		list[i].Node = n.ID.RaftID
	}
	var answers []claimResult
	var err error = problem.ErrNotLeader
	if n.leads(shard) { // this needs no timeout
		answers, err = n.renewManyHere(ctx, list)
	}
	if err != nil {
		answers, err = route.OnLeader(ctx, n.Router, shard, route.MethodRenewMany, list, n.renewManyHere)
	}
	if err != nil || len(answers) != len(list) {
		if !n.Closing() {
			n.Cfg.Logger.Debug("lease renewal failed; will retry", "layer", "L5", "shard", shard, "count", len(list), "error", err)
		}
		return nil
	}
	var gone []lease.Revoked
	now := n.NowMillis()
	for i, a := range answers {
		q := &list[i]
		if a.Code == "" {
			n.Holds.Renewed(q, a.LeaseMillis, now)
			continue
		}
		n.Holds.NoteRevoked(q.ID, q.Epoch)
		n.Holds.DropRejected(q.ID, q.Epoch)
		gone = append(gone, lease.Revoked{ID: q.ID, Agent: q.Agent, Epoch: q.Epoch, Reason: a.Code})
	}
	n.Sessions.tell(gone)
	return answers
}

// leads reports whether this node leads a shard.
func (n *Agents) leads(shard uint32) bool {
	id, _ := n.Leaders.Of(shard)
	return id == n.ID.RaftID
}

// renewManyHere runs on the shard leader and handles a batch sent by [Agents.claims].
func (n *Agents) renewManyHere(ctx context.Context, list []lease.RenewRequest) ([]claimResult, error) {
	if len(list) > lease.MaxRenewals {
		return nil, problem.ErrShort
	}
	out := make([]claimResult, len(list))
	now, confirmed := n.NowMillis(), false
	for i := range list {
		q := &list[i]
		d := n.LeaseTable(q.ID.Shard())
		if d == nil {
			return nil, problem.ErrNotLeader
		}
		h, v := d.Renew(q, now)
		switch v {
		case lease.ClaimValid:
			out[i].LeaseMillis = h.LeaseMillis
		case lease.ClaimNotLeader:
			return nil, problem.ErrNotLeader
		default:
			if !confirmed && (v == lease.ClaimExpiring || d.Predates(q.Epoch)) {
				if err := n.Barrier(ctx, q.ID.Shard()); err != nil {
					return nil, err
				}
				confirmed = true
			}
			out[i].Code = n.lapsed(q)
		}
	}
	return out, nil
}

// lapsed returns the reason code for an invalid claim. It records the rejection if the task is
// still open.
func (n *Agents) lapsed(q *lease.RenewRequest) string {
	m := n.TaskShard(q.ID.Shard())
	if m == nil {
		return "task_not_found"
	}
	t, ok, err := m.Peek(q.ID)
	switch {
	case err != nil || !ok:
		return "task_not_found"
	case t.State.Terminal():
		return t.State.String()
	}
	auditRefusal(n.Router, q)
	return "stale_lease"
}

// claimMany renews the leases that an agent reports, and returns revocations for those that have
// ended. A lease that cannot be checked is assumed valid until the renewal loop retries it.
func (n *Agents) claimMany(ctx context.Context, agent string, list []api.HeldClaim) []api.SessionEvent {
	byShard := map[uint32][]lease.RenewRequest{}
	var bad []api.SessionEvent
	revoke := func(h api.Held, reason string) {
		bad = append(bad, api.SessionEvent{Type: "revoked", TaskID: h.TaskID, Epoch: h.Epoch, Reason: reason})
	}
	for i := range list {
		h := &list[i]
		id, err := n.tasks.ValidateClaim(h.TaskID, agent, h.Epoch)
		if err != nil {
			revoke(h.Held, problem.From(err).Code)
			continue
		}
		verb := "renew"
		if h.Start {
			verb = "start"
		}
		if h.Progress != nil {
			verb = "progress"
		}
		byShard[id.Shard()] = append(byShard[id.Shard()], lease.RenewRequest{ID: id, Agent: agent, Epoch: h.Epoch, Start: h.Start, Progress: h.Progress, Verb: verb})
	}
	var mu sync.Mutex
	var wait contain.Group
	for shard, all := range byShard {
		if len(byShard) == 1 {
			return append(bad, n.claimInShard(ctx, shard, all)...)
		}
		wait.Go(func() {
			lost := n.claimInShard(ctx, shard, all)
			mu.Lock()
			defer mu.Unlock()
			bad = append(bad, lost...)
		})
	}
	wait.Wait()
	return bad
}

// claimInShard sends one agent's claims to a shard's leader, and returns revocations for the leases that have ended.
func (n *Agents) claimInShard(ctx context.Context, shard uint32, all []lease.RenewRequest) (lost []api.SessionEvent) {
	for part := range slices.Chunk(all, lease.MaxRenewals) {
		for i, a := range n.claims(ctx, shard, part) {
			q := &part[i]
			if a.Code != "" {
				lost = append(lost, api.SessionEvent{Type: "revoked", TaskID: q.ID.String(), Epoch: q.Epoch, Reason: a.Code})
				continue
			}
			n.Holds.Add(q.ID, q.Agent, n.capabilityFor(q.Agent, q.ID), q.Epoch, a.LeaseMillis, n.NowMillis())
			if q.Verb != "renew" {
				n.Holds.Begin(q.ID, q.Epoch)
				n.Dispatcher.Started(q.ID, q.Epoch)
			}
		}
	}
	return lost
}

// capabilityFor returns a task's capability, or "" if it is unknown or the agent has no
// per-capability limits.
func (n *Agents) capabilityFor(agent string, id ledger.TaskID) string {
	if !n.Holds.PerCapability(agent) {
		return ""
	}
	return capabilityIn(n.TaskShard(id.Shard()), id)
}

// currentCapability is like capabilityIn, but waits for a local replica that does not have the task yet.
func currentCapability(ctx context.Context, r *route.Router, id ledger.TaskID) string {
	m := r.TaskShard(id.Shard())
	if capability := capabilityIn(m, id); capability != "" || m == nil {
		return capability
	}
	ctx, cancel := context.WithTimeout(ctx, capabilityWait)
	defer cancel()
	_ = r.WaitCaughtUp(ctx, id.Shard()) // the next renewal tries again
	return capabilityIn(m, id)
}

// capabilityWait limits the delay of a renewal's response.
const capabilityWait = 200 * time.Millisecond

// capabilityIn returns a task's capability, or "" if the replica is nil or lacks the task.
func capabilityIn(m *route.TaskMachine, id ledger.TaskID) string {
	if m == nil {
		return ""
	}
	if t, ok, err := m.Peek(id); err == nil && ok {
		return t.Spec.Action + ":" + t.Spec.Target
	}
	return ""
}
