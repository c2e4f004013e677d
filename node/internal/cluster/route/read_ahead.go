package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// ReadAhead brings those of count tasks that wait on disk into memory, with the tasks behind them in their queues. It does
// not hold the shard's lock while it reads. Without a backlog on disk, it costs one atomic load.
func (m *TaskMachine) ReadAhead(count int, task func(int) ledger.TaskID) {
	m.readAhead(count, task, m.rlock, m.lockLowPriority)
}

// readAheadToApply is ReadAhead for the shard's goroutine, which must not give way to readers.
func (m *TaskMachine) readAheadToApply(cmds [][]byte) {
	m.readAhead(len(cmds), func(i int) ledger.TaskID { return task.CommandTask(cmds[i]) }, m.Mu.RLock, m.lockToApply)
}

func (m *TaskMachine) readAhead(count int, idAt func(int) ledger.TaskID, rlock, lock func()) {
	for next := 0; next < count && m.paged.Load() > 0; {
		var read *task.ReadAhead
		rlock()
		for ; read == nil && next < count; next++ {
			read = m.Mu.Tasks.PlanReadAhead(idAt(next))
		}
		m.Mu.RUnlock()
		if read != nil {
			read.Read()
			lock()
			m.Mu.Tasks.FinishReadAhead(read)
			m.Mu.Unlock()
		}
	}
}
