package tasks

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// relayBatch is the number of cross-shard messages that a shard delivers per batch.
const relayBatch = 256

// relayInterval is how often the relay polls for messages that arrived without a notification, such as those
// waiting in a shard that this node has just begun to lead.
const relayInterval = 500 * time.Millisecond

// relayLoop delivers the cross-shard messages of the shards that this node leads, retrying until
// they are acknowledged.
func (n *Tasks) relayLoop() {
	t := n.Ticker(relayInterval)
	defer t.Stop()
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.OutboxReady:
		case <-t.C:
		}
		for again := true; again && n.Ctx.Err() == nil; {
			again = false
			for shard, r := range *n.Replicas.Of.Load() {
				m := r.Machine
				if id, _ := n.Leaders.Of(shard); id != n.ID.RaftID {
					continue
				}
				var letters []ledger.Letter
				m.View(func(t *ledger.Tasks) { letters = t.Outbox(relayBatch) })
				if len(letters) > 0 {
					again = n.deliver(shard, letters) && len(letters) == relayBatch || again
				}
			}
		}
	}
}

// deliver proposes messages on their destination shards and acknowledges those that were applied,
// whatever the outcome. It reports whether all were acknowledged.
func (n *Tasks) deliver(from uint32, letters []ledger.Letter) bool {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, route.AttemptTimeout)
	defer cancel()
	byShard := map[uint32][]int{}
	cmds := make([]ledger.Command, len(letters))
	var ack ledger.Ack
	for i, l := range letters {
		c, err := ledger.DecodeCommand(l.Command)
		if err != nil {
			n.Cfg.Logger.Error("cannot decode a cross-shard message", "layer", "L5", "shard", from, "letter", l.Seq, "error", err)
			continue
		}
		if ask, ok := c.(*ledger.SagaAsk); ok {
			if n.startSaga(ctx, ask) {
				ack.Seqs = append(ack.Seqs, l.Seq)
			}
			continue
		}
		cmds[i] = c
		byShard[l.Shard] = append(byShard[l.Shard], i)
	}
	for shard, idx := range byShard {
		batch := make([]ledger.Command, len(idx))
		for k, i := range idx {
			batch[k] = cmds[i]
		}
		for k, a := range n.Do(ctx, shard, batch) {
			if a.Err == nil {
				ack.Seqs = append(ack.Seqs, letters[idx[k]].Seq)
			}
		}
	}
	if len(ack.Seqs) == 0 {
		return false
	}
	a := n.DoLocal(ctx, from, []ledger.Command{&ack})[0] // wait for the ack, or the next poll would resend the messages
	return a.Err == nil && len(ack.Seqs) == len(letters)
}

// startSaga collects the steps of a session in which a step failed, and starts their rollback. Calling it
// twice is safe, because the saga ID is derived from the failed step.
func (n *Tasks) startSaga(ctx context.Context, ask *ledger.SagaAsk) bool {
	steps, fixed, err := n.steps(ctx, ask.Fleet, ask.Session)
	if err != nil {
		return false
	}
	for _, f := range fixed { // include irreversible steps, so that the ledger rejects and records them
		if id, err := ledger.ParseTaskID(f); err == nil {
			steps = append(steps, id)
		}
	}
	all := len(steps)
	steps, part := newestSteps(steps)
	h := sha256.Sum256(append([]byte("saga\x00"), ask.Cause[:]...))
	id := ledger.NewTaskID(n.KeyShard(ask.Fleet, "session\x00"+ask.Session), ask.Cause.Millis(), binary.BigEndian.Uint64(h[:]))
	a := n.Do(ctx, id.Shard(), []ledger.Command{&ledger.Saga{ID: id, Fleet: ask.Fleet, Session: ask.Session, Steps: steps, By: "ledger",
		Reason: part + "step " + ask.Cause.String() + " failed", Cause: ask.Cause}})[0]
	if a.Err != nil {
		return false
	}
	if len(fixed) > 0 || part != "" || a.Outcome.Code != ledger.OK {
		n.Counters.RollbacksFailed.Inc()
		n.Cfg.Logger.Error("session rollback is incomplete", "layer", "L7", "session", ask.Session, "fleet", ask.Fleet, "saga", id.String(),
			"irreversible", len(fixed), "steps", all, "undone", len(steps), "code", a.Outcome.Code.String(), "detail", a.Outcome.Detail, "hint", "roll the session back again with quorate task rollback to undo the remaining steps (see the saga's description); resolve irreversible steps manually")
	}
	return true
}

// watchRollbacks logs and counts failed rollbacks on the shard's leader.
func (n *Tasks) watchRollbacks(shard uint32, events []ledger.Event) {
	for i := range events {
		e := &events[i]
		if e.From != ledger.StateRollingBack || e.State != ledger.StateFailed {
			continue
		}
		if id, _ := n.Leaders.Of(shard); id == n.ID.RaftID {
			n.Counters.RollbacksFailed.Inc()
			n.Cfg.Logger.Error("rollback failed; the effect remains until the task is resolved", "layer", "L7", "task", e.ID.String(),
				"capability", e.Capability, "hint", "quorate task list --rollback-failed; quorate task resolve")
		}
	}
}

// stuckHere lists the tasks of a shard whose rollback failed.
func (n *Tasks) stuckHere(m *route.TaskMachine, q *listRequest) (out listResponse, err error) {
	var ids []ledger.TaskID
	m.View(func(t *ledger.Tasks) { ids = t.Stuck() })
	f := &q.Filter
	for _, id := range ids {
		if bytes.Compare(id[:], q.After) <= 0 {
			continue
		}
		t, ok, err := m.Task(id)
		if route.IsPayloadDamaged(err) {
			t, ok, err = m.Peek(id)
		}
		if err != nil {
			return out, problem.Internal(err)
		}
		if ok && (f.FleetID == "" || f.FleetID == t.Spec.Fleet) && !slices.Contains(q.Hidden, t.Spec.Fleet) && (f.SessionID == "" || f.SessionID == t.Spec.Session) && out.add(n.renderTask(&t), id, f.Limit) {
			break
		}
	}
	return out, nil
}
