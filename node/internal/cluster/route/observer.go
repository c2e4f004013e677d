package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
)

// A replica that catches up by snapshot skips log entries, and with them their events. State that is derived from
// events alone would then be wrong indefinitely. Events are therefore delivered only to observers, whose interfaces
// also require the method that rebuilds such state. [ControlMachine.Watch] covers both cases with one callback.
//
// The methods run on every replica, without the machine's lock. They may read the replica, but must not block.

// TaskObserver keeps state that is derived from the task shards.
type TaskObserver interface {
	// TasksChanged handles the events of one log entry, after the lease table has seen them.
	TasksChanged(shard uint32, events []task.Event)
	// TasksReloaded is called when any task of the shard may have changed without an event: the local replica was
	// loaded from a checkpoint or snapshot, or deleted. The node does not lead the shard, and may not be running yet.
	TasksReloaded(shard uint32)
}

// AgentObserver keeps state that is derived from the registered agents.
type AgentObserver interface {
	// AgentsChanged handles the events of one log entry.
	AgentsChanged(events []control.AgentEvent)
	// AgentsReloaded is called after the control shard was loaded from a checkpoint or snapshot, with the agents
	// that it had before.
	AgentsReloaded(before []control.Agent)
}

// reloaded wakes everything that waits for a change of the replica, and has the observers rebuild their state.
func (m *TaskMachine) reloaded() {
	m.Mu.Lock()
	m.noteProgress()
	m.Mu.Unlock()
	m.Keys.WakeAll()
	m.Steps.WakeAll()
	m.notifyReserved()
	for _, o := range m.Observers {
		o.TasksReloaded(m.Shard)
	}
}

// noteProgress wakes the callers of Progress. The caller must hold Mu.
func (m *TaskMachine) noteProgress() {
	if m.Mu.progress != nil {
		close(m.Mu.progress)
		m.Mu.progress = nil
	}
}

// TasksChanged implements [TaskObserver] by waking all waiters.
func (b *Notifier) TasksChanged(uint32, []task.Event) { b.Ring() }

// TasksReloaded implements [TaskObserver] by waking all waiters.
func (b *Notifier) TasksReloaded(uint32) { b.Ring() }

// CurrentEvent returns an event with a task's ID, state and epoch in the local replica, to stand in for skipped
// events. The state is 0 if the task is newer than the replica. The result known is false if no event will follow,
// because the task or the replica is gone.
func (n *Router) CurrentEvent(id ledger.TaskID) (e task.Event, known bool) {
	e.ID = id
	m := n.TaskShard(id.Shard())
	if m == nil {
		return e, false
	}
	t, ok, err := m.Peek(id)
	e.State, e.Epoch = t.State, t.Epoch
	return e, err == nil && (ok || id.Millis() >= m.Time.millis.Load())
}
