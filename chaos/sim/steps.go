package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// savedStep is a step whose value was acknowledged at a log index.
type savedStep struct {
	task  ledger.TaskID
	name  string
	value []byte
	index uint64
}

// stepCommand generates a command for one of two tasks of the shard, or for a child of theirs. Epochs mostly
// increase with n, so a delayed command is stale.
func (s *sim) stepCommand(n int) []byte {
	id, node := ledger.NewTaskID(uint32(s.shard), 1, s.rng.Uint64N(2)), fmt.Sprint("op", n)
	by, name := task.Claim{ID: id, Agent: "a", Epoch: uint64(1 + n), Node: node}, fmt.Sprint(s.rng.IntN(4))
	spec := task.Spec{Fleet: "f", Action: "sim", Target: "steps", SubmittedBy: node, Input: payloadOf(n), LeaseMillis: 1000, Guarantee: ledger.AtLeastOnce}
	child := ledger.NewTaskID(id.Shard(), 2, uint64(id[len(id)-1])<<8|uint64(name[0]))
	save := func(x task.NewStep) ledger.Command { return &task.SaveSteps{Claim: by, Steps: []task.NewStep{x}} }
	commands := []ledger.Command{
		&task.Submit{ID: id, Spec: spec},
		save(task.NewStep{Name: "value" + name, Kind: task.StepValue, Value: payloadOf(n)}),
		save(task.NewStep{Name: "value" + name, Kind: task.StepValue, Value: payloadOf(n)}),
		save(task.NewStep{Name: "child" + name, Kind: task.StepChild, Task: (&task.Submit{ID: child, Spec: spec}).Append(nil)}),
		&task.Complete{ID: child, Agent: "a", Epoch: by.Epoch, Result: payloadOf(n), Node: node},
		save(task.NewStep{Name: "go#" + name, Kind: task.StepSignal, Millis: 2000, Relative: true}),
		&task.Signal{ID: id, Name: "go", Key: node, Value: payloadOf(n)},
		&task.Suspend{Claim: by, Names: []string{"go#" + name}, Need: 1},
		&task.FilePart{Claim: by, Name: "file" + name, Upload: uint64(n), Data: payloadOf(n), Value: fmt.Append(nil, n)},
		&task.SetRevision{Claim: by, Revision: uint32(1 + n)},
	}
	if len(s.check.shards[uint32(s.shard)].steps) == 0 && s.chance(3) {
		return commands[0].Append(nil)
	}
	return commands[s.rng.IntN(len(commands))].Append(nil)
}

// recordSteps records the values that an entry's commands acknowledged, and checks the steps of the replica that
// applied it first.
func (c *checker) recordSteps(w *checkedMachine, e raftstore.Entry, outcomes [][]byte) {
	t := c.shards[w.shard]
	for i, b := range e.Commands {
		o, err := ledger.DecodeOutcome(outcomes[i])
		x, bad := ledger.DecodeCommand(b)
		if err != nil || bad != nil || o.Code != ledger.OK {
			continue
		}
		c.recordRevision(w, e.Index, x, o)
		s := savedStep{task: o.ID, index: e.Index}
		switch x := x.(type) {
		case *task.SaveSteps:
			s.name, s.value = x.Steps[0].Name, x.Steps[0].Value
		case *task.Signal:
			s.name, s.value = o.Detail, x.Value
		case *task.FilePart:
			s.name, s.value = x.Name, x.Value
		}
		if s.value == nil {
			continue
		}
		switch known := slices.ContainsFunc(t.steps, func(y savedStep) bool { return y.task == s.task && y.name == s.name }); {
		case known != o.Replayed:
			c.s.failf("shard %d index %d: step %s of task %s existed: %v, but was reported as a duplicate: %v", w.shard, e.Index, s.name, s.task, known, o.Replayed)
		case !known:
			t.steps = append(t.steps, s)
			c.s.stats.TaskSteps++
		}
		c.checkSteps(w, e.Index)
	}
}

// checkSteps checks that a replica has the first value of every step that was saved up to an index.
func (c *checker) checkSteps(w *checkedMachine, index uint64) {
	store := w.taskShard()
	for _, want := range c.shards[w.shard].steps {
		if store == nil || want.index > index {
			break
		}
		c.s.checks.Checked(ruleSteps)
		p, err := store.Steps(task.StepQuery{ID: want.task, Names: []string{want.name}})
		if err != nil || len(p.Steps) != 1 || p.Steps[0].Load() != nil || !bytes.Equal(p.Steps[0].Value, want.value) {
			c.s.failf("node %d shard %d at index %d: step %s of task %s lacks its first value (%v)", w.n.id, w.shard, index, want.name, want.task, err)
		}
	}
}

// forgetfulStepsMachine implements PlantStepForgotten: it acknowledges some steps without storing their values.
type forgetfulStepsMachine struct{ tasks }

// Apply implements raftstore.Machine.
func (m forgetfulStepsMachine) Apply(e raftstore.Entry) [][]byte {
	e.Commands = slices.Clone(e.Commands)
	for i, b := range e.Commands {
		c, err := ledger.DecodeCommand(b)
		if x, ok := c.(*task.SaveSteps); ok && err == nil && x.Steps[0].Name == "value3" {
			x.Steps[0].Value = []byte("null")
			e.Commands[i] = x.Append(nil)
		}
	}
	return m.tasks.Apply(e)
}
