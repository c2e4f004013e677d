package route

import "github.com/quorate/quorate/raftstore"

// A few bytes of log can change many tasks, which stay in memory until the next state checkpoint, or delete much data,
// which stays on disk until then. These limits start a checkpoint regardless of the log's size.
const (
	unsavedTasks      = 512
	unsavedFreedBytes = 4 << 20
	unsavedMemoryPart = 8 // of the memory budget; the checkpoint then starts at once
)

var _ raftstore.Advisor = (*TaskMachine)(nil)

// CheckpointNeed implements raftstore.Advisor.
func (m *TaskMachine) CheckpointNeed() raftstore.Need { return raftstore.Need(m.need.Load()) }

// updateCheckpointNeed requires Mu.
func (m *TaskMachine) updateCheckpointNeed() {
	u, need := m.Mu.Tasks.Unsaved(), raftstore.NeedNone
	switch budget := m.MemoryBudget; {
	case budget > 0 && int64(u.Tasks)*taskBytes >= budget/unsavedMemoryPart:
		need = raftstore.NeedNow
	case u.Tasks >= unsavedTasks || u.FreedBytes >= unsavedFreedBytes || u.Erased || u.Tasks > 0 && m.MemoryFull != nil && m.MemoryFull():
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
