package route

import "github.com/quorate/quorate/ledger"

// ReadAhead brings those of count tasks that wait on disk into memory, with the tasks behind them in their queues. It does
// not hold the shard's lock while it reads. Without a backlog on disk, it costs one atomic load.
func (m *TaskMachine) ReadAhead(count int, task func(int) ledger.TaskID) {
	for next := 0; next < count && m.paged.Load() > 0; {
		var read *ledger.ReadAhead
		m.rlock()
		for ; read == nil && next < count; next++ {
			read = m.Mu.Tasks.PlanReadAhead(task(next))
		}
		m.Mu.RUnlock()
		if read != nil {
			read.Read()
			m.lockLowPriority()
			m.Mu.Tasks.FinishReadAhead(read)
			m.Mu.Unlock()
		}
	}
}
