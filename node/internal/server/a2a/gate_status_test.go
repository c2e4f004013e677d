package a2a

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// The submitter learns why a gate rejected a result, also while the task is retried or waits for a person.
func TestStatusHasTheGatesReason(t *testing.T) {
	const reason = "result.ok is false"
	for _, state := range []string{"submitted", "ready", "running", "unknown", "failed"} {
		task := api.Task{TaskSpec: api.TaskSpec{Gate: []byte(`{"expression":"result.ok"}`)}, State: state, LastError: reason}
		if state == "failed" {
			task.CompletedAt = &task.UpdatedAt
		}
		if b, err := json.Marshal(statusOf(&task)); err != nil || strings.Count(string(b), reason) != 1 {
			t.Errorf("%s: %s, %v", state, b, err)
		}
	}
}
