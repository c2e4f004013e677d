package sim

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// holder is the lease holder of an offered task. Leases of offered tasks are recorded in the log.
type holder struct {
	agent string
	epoch uint64
}

// offeredTask is a task's history of offers and holders.
type offeredTask struct {
	id      ledger.TaskID
	offers  int
	to      string // recipient of the latest offer
	history []holder
}

// checkHolders checks that an offered task has one holder, even across leader changes, and that a former
// holder can neither finish the task nor offer it.
func (c *checker) checkHolders(t *shardHistory, e raftstore.Entry, outcomes [][]byte) error {
	for i, b := range e.Commands {
		o, err := ledger.DecodeOutcome(outcomes[i])
		if err != nil || o.Code != ledger.OK || o.Replayed {
			continue
		}
		cmd, err := ledger.DecodeCommand(b)
		if err != nil {
			return err
		}
		cmd = task.Unwrap(cmd)
		if op := c.s.ops[string(b)]; op != nil { // the caller reports a command that was never proposed
			t.recordContent(cmd, op.n, e.Index)
		}
		var by, next holder
		switch x := cmd.(type) {
		case *task.HandoffOffer:
			by = holder{x.Agent, x.Epoch}
			next = by
			t.recordOffer(x)
		case *task.HandoffAccept:
			by, next = t.holders[x.ID], holder{x.Agent, o.Epoch}
			c.s.checks.Checked(ruleHandoff)
			c.s.stats.Handoffs++
			if by.epoch == 0 || next.epoch <= by.epoch {
				return fmt.Errorf("%s accepts task %s at epoch %d, but %s held it at epoch %d", x.Agent, o.ID, o.Epoch, by.agent, by.epoch)
			}
		case *task.Complete:
			by = holder{x.Agent, x.Epoch}
		case *task.Fail:
			by = holder{x.Agent, x.Epoch}
		case *task.HandoffAnswer:
			continue
		}
		if was, ok := t.holders[o.ID]; ok && by != (holder{}) && by != was {
			return fmt.Errorf("%s, at epoch %d, acted on task %s, which %s holds at epoch %d", by.agent, by.epoch, o.ID, was.agent, was.epoch)
		}
		if delete(t.holders, o.ID); o.State == ledger.StateRunning && next != (holder{}) {
			h := t.offers[slices.IndexFunc(t.offers, func(h *offeredTask) bool { return h.id == o.ID })]
			t.holders[o.ID], h.history = next, append(h.history, next)
		}
	}
	return nil
}

func (t *shardHistory) recordOffer(c *task.HandoffOffer) {
	at := slices.IndexFunc(t.offers, func(h *offeredTask) bool { return h.id == c.ID })
	if at < 0 {
		at = len(t.offers)
		t.offers = append(t.offers, &offeredTask{id: c.ID})
	}
	t.offers[at].offers++
	t.offers[at].to = c.To
}

// handoffCommand generates a handoff offer, or a command for a recently offered task. One command in three
// comes from a randomly chosen current or former holder.
func (s *sim) handoffCommand(id ledger.TaskID, n int) []byte {
	t, node := s.check.shards[uint32(s.shard)], fmt.Sprint("op", n)
	h := &offeredTask{id: id, history: []holder{{"a", 1 + s.rng.Uint64N(4)}}}
	if k := len(t.offers); k > 0 && !s.chance(4) {
		h = t.offers[max(0, k-1-s.rng.IntN(4))]
	}
	who := h.history[len(h.history)-1]
	if s.chance(3) {
		who = h.history[s.rng.IntN(len(h.history))]
	}
	to := string(rune('a' + s.rng.IntN(3)))
	if h.to != "" && !s.chance(4) {
		to = h.to
	}
	switch s.rng.IntN(6) {
	case 0:
		return (&task.HandoffAnswer{ID: h.id, Number: uint32(h.offers), As: task.HandoffRefused, By: to, Node: node}).Append(nil)
	case 1, 2:
		return (&task.HandoffAccept{ID: h.id, Number: uint32(h.offers), Agent: to, Node: node}).Append(nil)
	case 3:
		return encode(&task.Complete{ID: h.id, Agent: who.agent, Epoch: who.epoch, Result: payloadOf(n), Node: node}, n)
	}
	return (&task.HandoffOffer{ID: h.id, Agent: who.agent, Epoch: who.epoch, Key: node, To: string(rune('a' + s.rng.IntN(3))), Pack: []byte(`{}`)}).Append(nil)
}
