package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// reserved records the reservations granted on a shard.
type reserved struct {
	held   map[ledger.TaskID]task.Reservation // currently granted
	epochs map[string]uint64                  // highest epoch so far, by name
}

// reservation generates a reservation command. Three agents compete for three names.
func (s *sim) reservation(n int) []byte {
	if len(s.reservationIDs) > 0 && s.rng.IntN(3) == 0 {
		id := s.reservationIDs[s.rng.IntN(len(s.reservationIDs))]
		if s.rng.IntN(3) == 0 {
			return (&task.Prolong{ID: id, Millis: int64(1000 + n)}).Append(nil)
		}
		return (&task.Unreserve{IDs: []ledger.TaskID{id}, Reason: fmt.Sprint("op", n)}).Append(nil)
	}
	holder := ledger.NewTaskID(uint32(s.shard)+1, 1, 1) // a task on another shard
	if s.rng.IntN(5) == 0 {
		return (&task.PassReservations{Task: holder, From: fmt.Sprint("w", s.rng.IntN(3)), To: fmt.Sprint("w", s.rng.IntN(3)), Millis: int64(n)}).Append(nil)
	}
	if s.rng.IntN(2) == 0 {
		holder = ledger.TaskID{}
	}
	name := fmt.Sprint("name", s.rng.IntN(3))
	id := ledger.NewTaskID(uint32(s.shard), s.millis(), uint64(n))
	s.reservationIDs = append(s.reservationIDs, id)
	return (&task.Reserve{Now: s.rng.IntN(4) == 0, Reservation: task.Reservation{ID: id, Fleet: "f", Things: []task.Thing{{Name: name, Key: name}},
		Task: holder, Agent: fmt.Sprint("w", s.rng.IntN(3)), Reason: fmt.Sprint("op", n), Millis: 100 + s.rng.Int64N(3000)}}).Append(nil)
}

// reserved checks that an agent holds a reservation exclusively until the reservation is released or
// expires, even across failovers. Each new holder of a name must have a higher epoch than all earlier ones.
func (c *checker) reserved(w *checkedMachine, e raftstore.Entry) {
	t, clock := &c.shards[w.shard].reserved, c.shards[w.shard].now
	released, passed := map[ledger.TaskID]bool{}, map[string]bool{} // released IDs; agents that transferred their reservations
	for _, b := range e.Commands {
		cmd, _ := ledger.DecodeCommand(b) // the ledger has applied it, so it is valid
		switch x := cmd.(type) {
		case *task.Unreserve:
			released[x.IDs[0]] = true
		case *task.PassReservations:
			passed[x.From] = true
		}
	}
	list, _ := w.taskShard().Reservations(ledger.TaskID{}, task.MaxReservations, (*task.Reservation).Held)
	now, holder, before := map[ledger.TaskID]task.Reservation{}, map[string]string{}, maps.Clone(t.epochs)
	for _, x := range list {
		name := x.Things[0].Name
		c.s.checks.Checked(ruleReservation)
		if who := holder[name]; who != "" && who != x.Agent {
			c.s.failf("shard %d index %d: %s and %s both hold %s", w.shard, e.Index, who, x.Agent, name)
		}
		if now[x.ID], holder[name] = x, x.Agent; t.held[x.ID].Epoch == x.Epoch {
			continue
		}
		if x.Epoch <= before[name] {
			c.s.failf("shard %d index %d: %s holds %s with epoch %d, but an earlier holder had epoch %d", w.shard, e.Index, x.Agent, name, x.Epoch, before[name])
		}
		t.epochs[name] = max(t.epochs[name], x.Epoch) // an agent may hold a name twice, for a task and for itself
	}
	for _, id := range slices.SortedFunc(maps.Keys(t.held), ledger.TaskID.Compare) {
		if had := t.held[id]; passed[had.Agent] && !had.Task.IsZero() {
			continue // transferred; the new holder's epoch was checked above
		}
		if x, still := now[id]; !still && !released[id] && t.held[id].EndMillis > clock || still && x.Epoch != t.held[id].Epoch {
			c.s.failf("shard %d index %d: %s was granted %s until %d, but has lost it at %d", w.shard, e.Index, t.held[id].Agent, t.held[id].Things[0].Name, t.held[id].EndMillis, clock)
		}
	}
	t.held = now
}

// doubleGrantMachine implements PlantTwoHolders: it grants a name to every requester.
type doubleGrantMachine struct{ tasks }

// Apply implements raftstore.Machine.
func (m doubleGrantMachine) Apply(e raftstore.Entry) [][]byte {
	e.Commands = slices.Clone(e.Commands)
	for i, b := range e.Commands {
		c, err := ledger.DecodeCommand(b)
		if x, ok := c.(*task.Reserve); ok && err == nil {
			x.Things[0].Key = x.ID.String()
			e.Commands[i] = x.Append(nil)
		}
	}
	return m.tasks.Apply(e)
}
