package sim

import (
	"encoding/binary"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/raftstore"
)

// controlMachine is the ledger's control shard, with a few agents that compete to lead fleets. Each
// command is prefixed with a number to make it unique.
type controlMachine struct {
	*control.Control
	ignoresLeader
	expiresEarly bool // enables PlantLeaderHurried
}

const (
	numberBytes     = 4
	leading         = 3 // number of agents that compete for leadership
	contestedFleets = 2
)

// Restore implements raftstore.Machine.
func (c *controlMachine) Restore(_ raftstore.Reader, meta []byte) error {
	return c.Control.Restore(meta)
}

// Apply implements raftstore.Machine.
func (c *controlMachine) Apply(e raftstore.Entry) [][]byte {
	at := ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}
	if c.Format() < ledger.FormatNow { // initialize on the first entry
		c.Control.Apply(at, (&ledger.Format{Version: ledger.FormatNow}).Append(nil), nil)
		for i := range leading {
			c.Control.Apply(at, (&control.AgentRegister{ID: fmt.Sprint("w", i), Manifest: []byte("{}"), Capabilities: []control.CapabilitySpec{{Action: "a", Target: "b"}}}).Append(nil), nil)
		}
	}
	out := make([][]byte, len(e.Commands))
	for i, b := range e.Commands {
		if x, err := ledger.DecodeCommand(b[numberBytes:]); err == nil && c.expiresEarly {
			if _, due := x.(*control.LeadersDue); due {
				at.TimeMillis += 500
			}
		}
		o, _ := c.Control.Apply(at, b[numberBytes:], nil)
		out[i] = o.Append(nil)
	}
	return out
}

// Freeze implements raftstore.Machine.
func (c *controlMachine) Freeze() raftstore.Changes {
	puts, deletes, meta := c.Control.Freeze()
	return raftstore.Changes{Puts: puts, Deletes: deletes, Meta: meta}
}

// electionCommand generates a fleet leader election command.
func (s *sim) electionCommand(n int) []byte {
	fleet, agent := fmt.Sprint("fleet", s.rng.IntN(contestedFleets)), fmt.Sprint("w", s.rng.IntN(leading))
	var c ledger.Command = &control.LeaderStand{Fleet: fleet, Agent: agent, Trust: uint32(s.rng.IntN(1000)), Millis: 1000 + s.rng.Int64N(5000)}
	switch s.rng.IntN(6) {
	case 0:
		c = &control.LeaderResign{Fleet: fleet, Agent: agent}
	case 1, 2:
		c = &control.LeadersDue{}
	}
	return c.Append(binary.BigEndian.AppendUint32(nil, uint32(n)))
}

// led records the fleet leaderships granted to agents.
type led struct {
	now  map[string]control.Leadership // by fleet
	ever map[string]string             // leader by fleet and term
}

// checkFleetLeaders checks that a fleet has one leader per term and that terms never decrease. A leader must
// keep its role until it resigns or its lease expires, even across shard failovers.
func (c *checker) checkFleetLeaders(w *checkedMachine, e raftstore.Entry) {
	t, clock := &c.shards[w.shard].led, c.shards[w.shard].now
	resigned := map[control.LeaderResign]bool{}
	for _, b := range e.Commands {
		cmd, _ := ledger.DecodeCommand(b[numberBytes:]) // the ledger has applied it, so it is valid
		if x, ok := cmd.(*control.LeaderResign); ok {
			resigned[*x] = true
		}
	}
	for _, l := range w.Machine.(*controlMachine).Leaderships() {
		was := t.now[l.Fleet]
		t.now[l.Fleet] = l
		if l.Term < was.Term {
			c.s.failf("shard %d index %d: the term of %s falls from %d to %d", w.shard, e.Index, l.Fleet, was.Term, l.Term)
		}
		if was.Leader != "" && (l.Leader != was.Leader || l.Term != was.Term) && was.EndMillis > clock && !resigned[control.LeaderResign{Fleet: l.Fleet, Agent: was.Leader}] {
			c.s.failf("shard %d index %d: %s was granted the leadership of %s until %d, but has lost it at %d", w.shard, e.Index, was.Leader, l.Fleet, was.EndMillis, clock)
		}
		if l.Leader == "" {
			continue
		}
		c.s.checks.Checked(ruleFleetLeader)
		term := fmt.Sprint(l.Fleet, " ", l.Term)
		if who, known := t.ever[term]; known && who != l.Leader {
			c.s.failf("shard %d index %d: term %d of %s is led by %s and %s", w.shard, e.Index, l.Term, l.Fleet, who, l.Leader)
		} else if !known {
			t.ever[term] = l.Leader
			c.s.stats.Leaderships++
		}
	}
}
