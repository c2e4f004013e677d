package health

import "testing"

func TestOlderNodesCountFailedTasksAsDeadLetters(t *testing.T) {
	all := map[uint64]stats{
		1: {Tasks: map[string]int{"failed": 10}, DeadLetters: new(0)},
		2: {Tasks: map[string]int{"failed": 10}, DeadLetters: new(1)},
		3: {Tasks: map[string]int{"failed": 2}},
	}
	if got := sumDeadLetters(all); got != 3 {
		t.Errorf("counted %d dead letters, want 3", got)
	}
}
