package tasks

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// deliver proposes a lane's messages on their destination shard and acknowledges those that were applied,
// even with a rejection. It reports whether all were acknowledged.
func (n *Tasks) deliver(k lane, letters []task.Letter) bool {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, route.AttemptTimeout)
	defer cancel()
	var cmds []ledger.Command
	var seqs []uint64
	var ack task.Ack
	for _, l := range letters {
		c, err := ledger.DecodeCommand(l.Command)
		if err != nil {
			n.Cfg.Logger.Error("cannot decode a cross-shard message", "layer", "L5", "shard", k.from, "letter", l.Seq, "error", err)
			continue
		}
		if ask, ok := c.(*task.SagaAsk); ok {
			if n.startSaga(ctx, ask) {
				ack.Seqs = append(ack.Seqs, l.Seq)
			}
			continue
		}
		cmds = append(cmds, c)
		seqs = append(seqs, l.Seq)
	}
	if len(cmds) > 0 {
		for i, a := range n.Do(ctx, k.to, cmds) {
			if a.Err == nil && !isPostponed(cmds[i], a.Outcome.Code) {
				ack.Seqs = append(ack.Seqs, seqs[i])
			}
		}
	}
	if len(ack.Seqs) == 0 {
		return false
	}
	a := n.DoLocal(ctx, k.from, []ledger.Command{&ack})[0] // wait for the ack, or the next poll would resend the messages
	return a.Err == nil && len(ack.Seqs) == len(letters)
}

// isPostponed reports whether a shard needs a message again later, because the sender has adopted a format first, or
// because of a [task.FencePurge].
func isPostponed(message ledger.Command, code ledger.Code) bool {
	_, isSpawn := message.(*task.Spawn)
	return code == ledger.UpgradeNotFinished || isSpawn && code == ledger.NotDue
}

// startSaga collects the steps of a session in which a step failed, and starts their rollback. Calling it
// twice is safe, because the saga ID is derived from the failed step.
func (n *Tasks) startSaga(ctx context.Context, ask *task.SagaAsk) bool {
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
	id := ledger.NewTaskID(n.HomeShard(ask.Fleet, "session\x00"+ask.Session), ask.Cause.Millis(), binary.BigEndian.Uint64(h[:]))
	saga, err := n.withCauseCustomer(ctx, &task.Saga{ID: id, Fleet: ask.Fleet, Session: ask.Session, Steps: steps, By: "ledger",
		Reason: part + "step " + ask.Cause.String() + " failed", Cause: ask.Cause})
	if err != nil {
		return false
	}
	a := n.Do(ctx, id.Shard(), []ledger.Command{saga})[0]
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
func (n *Tasks) watchRollbacks(shard uint32, events []task.Event) {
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
