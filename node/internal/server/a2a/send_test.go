package a2a

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestAffinityInMetadata(t *testing.T) {
	var task api.TaskSpec
	message, request := json.RawMessage(`{"affinity":"chat-7"}`), json.RawMessage(`{"affinity":"other","affinity_wait_seconds":1.5}`)
	if e := setAffinity(&task, message, request); e != nil || task.Affinity != "chat-7" || task.AffinityWaitSeconds != 1.5 {
		t.Errorf("key %q, wait %g, %v", task.Affinity, task.AffinityWaitSeconds, e)
	}
	for _, metadata := range []string{`{"affinity":7}`, `{"affinity":"k","affinity_wait_seconds":"1s"}`} {
		if setAffinity(&task, json.RawMessage(metadata)) == nil {
			t.Errorf("%s was accepted", metadata)
		}
	}
}
