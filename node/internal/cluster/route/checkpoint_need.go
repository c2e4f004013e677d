package route

import "github.com/quorate/quorate/raftstore"

// A few bytes of log can change many tasks, which stay in memory until the next state checkpoint, or delete much data,
// which stays on disk until then. These limits start a checkpoint regardless of the log's size.
const (
	unsavedTasks      = 512
	unsavedFreedBytes = 4 << 20
	unsavedMemoryPart = 8 // of the shard's share of the memory budget; the checkpoint then starts at once
)

// A backlog grows or drains through memory, and a flood can outrun the checkpoints. These limits apply to the tasks that
// have joined or left it since the last Freeze.
const (
	urgentBacklogBytes = 4 << 20  // an unpaced checkpoint starts at once
	maxBacklogBytes    = 6 << 20  // new work waits for it to start
	firstBacklogBytes  = 8 << 20  // replaces both while no task is on disk; less may just be work in flight
	fullShareBytes     = 48 << 20 // a smaller share of the memory budget lowers all three in proportion
)

// backlogPressure applies these limits. It requires Mu.
func (m *TaskMachine) backlogPressure() (urgent, full bool) {
	paging := m.Mu.Tasks.Paging()
	tasks, specs := m.Mu.Tasks.InMemory()
	bytes := int64(paging.Unsaved) * int64(taskBytes/2+specs/max(tasks, 1))
	if share := m.MemoryShare(); share < fullShareBytes {
		bytes = bytes * fullShareBytes / share
	}
	if paging.Tasks == 0 {
		return bytes >= firstBacklogBytes, bytes >= firstBacklogBytes
	}
	return bytes >= urgentBacklogBytes, bytes >= maxBacklogBytes
}

var _ raftstore.Advisor = (*TaskMachine)(nil)

// CheckpointNeed implements raftstore.Advisor.
func (m *TaskMachine) CheckpointNeed() raftstore.Need { return raftstore.Need(m.need.Load()) }

// HasUnsavedDerivedRows lets the store checkpoint an idle shard that has built its backlog index.
func (m *TaskMachine) HasUnsavedDerivedRows() bool { return m.unsavedStubs.Load() }

// updateCheckpointNeed requires Mu.
func (m *TaskMachine) updateCheckpointNeed() {
	u, need := m.Mu.Tasks.Unsaved(), raftstore.NeedNone
	m.unsavedStubs.Store(m.Mu.Tasks.HasUnsavedStubs())
	urgent, full := m.backlogPressure()
	if m.flooded.Swap(full) && !full {
		m.written.Ring()
	}
	switch budget := m.MemoryBudget; {
	case budget > 0 && int64(u.Tasks)*taskBytes >= m.MemoryShare()/unsavedMemoryPart, urgent:
		need = raftstore.NeedNow
	case u.Tasks >= unsavedTasks || u.FreedBytes >= unsavedFreedBytes || u.Erased || u.Tasks > 0 && m.MemoryFull != nil && m.MemoryFull():
		need = raftstore.NeedSoon
	case m.unsavedStubs.Load():
		need = raftstore.NeedSoon
	case u.FreedBytes > 0:
		need = raftstore.NeedForSpace
	}
	m.need.Store(uint32(need))
}

// unsavedCostRows is the number of changed cost rows that start a checkpoint. Each cost query copies them.
const unsavedCostRows = 1 << 12

var _ raftstore.Advisor = (*ControlMachine)(nil)

// CheckpointNeed implements raftstore.Advisor. It needs no lock, because only the shard's goroutine changes the state.
func (m *ControlMachine) CheckpointNeed() raftstore.Need {
	if m.Mu.Control.UnwrittenCostRows() >= unsavedCostRows || len(m.Mu.Control.Purgeable()) > 0 {
		return raftstore.NeedSoon
	}
	return raftstore.NeedNone
}
