package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// RunMessage returns the value of [task.Tasks.RunMessage], or nil.
func (m *TaskMachine) RunMessage(id ledger.TaskID) (value []byte, err error) {
	var s *task.Step
	m.View(func(t *task.Tasks) { s, err = t.RunMessage(id) })
	if s == nil || err != nil {
		return nil, err
	}
	err = s.Load()
	return s.Value, err
}
