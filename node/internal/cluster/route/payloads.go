package route

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// Task reads one task with all of its payloads.
func (m *TaskMachine) Task(id ledger.TaskID) (task.Task, bool, error) {
	return m.TaskWith(id, task.AllPayloads)
}

// TaskWith reads one task with the given payloads. The others may be missing.
func (m *TaskMachine) TaskWith(id ledger.TaskID, want task.Payloads) (task.Task, bool, error) {
	t, ok, err := m.Peek(id)
	if ok {
		ok, err = m.Load(&t, want)
	}
	return t, ok, err
}

// Peek reads one task. Its input, context and result may be missing.
func (m *TaskMachine) Peek(id ledger.TaskID) (task.Task, bool, error) {
	m.rlock()
	defer m.Mu.RUnlock()
	if m.broken {
		return task.Task{}, false, raftstore.ErrStopped
	}
	return m.Mu.Tasks.Peek(id)
}

// maxReloads limits how often Load reads a task again. Each time takes a change of the task and a checkpoint
// within one read, so a payload that is still missing is lost.
const maxReloads = 3

// Load reads payloads of a peeked task without holding the shard's lock. If the task has dropped one of them
// in the meantime, Load replaces t with the task's current state. found is false if the task was evicted.
func (m *TaskMachine) Load(t *task.Task, want task.Payloads) (found bool, err error) {
	for n := 0; ; n++ {
		if err = t.Load(want); !errors.Is(err, task.ErrPayloadGone) {
			return err == nil, err
		}
		if n == maxReloads {
			return false, problem.PayloadDamaged.Errorf("the input, context or result of task %s is damaged", t.ID)
		}
		if *t, found, err = m.Peek(t.ID); !found {
			return false, err
		}
	}
}

// IsPayloadDamaged reports whether err means that a payload is permanently lost.
func IsPayloadDamaged(err error) bool {
	return err != nil && problem.From(err).Code == "payload_damaged"
}

// compressors is a pool of *task.Compressor.
var compressors = sync.Pool{New: func() any { return new(task.Compressor) }}

// compress returns cmds with their large payloads compressed, once every shard accepts that form. It does
// not modify cmds.
func (n *Router) compress(cmds []ledger.Command) []ledger.Command {
	if !slices.ContainsFunc(cmds, task.Compressible) || n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return cmds
	}
	z := compressors.Get().(*task.Compressor)
	defer compressors.Put(z)
	out := make([]ledger.Command, len(cmds))
	for i, c := range cmds {
		out[i] = z.Compress(c)
	}
	return out
}

// Payloads stay in memory until a state checkpoint has written them. While a shard holds more than a limit,
// new work waits on its leader. The limit is twice the log volume that starts a checkpoint or more, so
// that one checkpoint can be written while the next fills.
const (
	defaultUnwrittenBytes = 128 << 20
	unwrittenPart         = 4 // of the memory budget, if there is one
)

// payloadBacklog returns the shard's machine if cmds must wait for its payloads or waiting tasks to be written, or else nil.
func (n *Router) payloadBacklog(shard uint32, cmds []ledger.Command) *TaskMachine {
	limit := int64(defaultUnwrittenBytes)
	if b := n.Cfg.MemoryBudgetBytes; b != 0 {
		limit = b / unwrittenPart
	} else if b := n.Cfg.TaskMemoryBytes; b != 0 {
		limit = min(limit, b/unwrittenPart)
	}
	if m := n.TaskShard(shard); m != nil && (m.unwritten.Load() >= limit || m.flooded.Load()) && slices.ContainsFunc(cmds, isNew) {
		return m
	}
	return nil
}

// awaitPayloadsWritten delays new work while the shard's checkpoints lag behind its log.
func (n *Router) awaitPayloadsWritten(ctx context.Context, expired <-chan struct{}, shard uint32, cmds []ledger.Command) error {
	for m := n.payloadBacklog(shard, cmds); m != nil; m = n.payloadBacklog(shard, cmds) {
		written := m.written.Next()
		if n.payloadBacklog(shard, cmds) == nil {
			break
		}
		select {
		case <-written:
			continue
		case <-n.Ctx.Done():
			return problem.ErrNotLeader
		case <-ctx.Done():
		case <-expired:
		}
		return problem.Overloaded("the shard's queue of unwritten payloads")
	}
	return nil
}
