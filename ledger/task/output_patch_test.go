package task

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestOutputPatchLastsAsLongAsItsResult(t *testing.T) {
	id := shard.NewTaskID(1, 1000, 1)
	result := []byte(`"` + strings.Repeat("a", CompressedPayloadBytes) + `"`)
	failure := &EndAttempt{Observed: ObservedFailure, Fail: Fail{ID: id, Agent: "ann", Epoch: 1, Result: result}}
	for name, next := range map[string]shard.Command{"retry": &Retry{ID: id, By: "ann"}, "erasure": &Erase{ID: id, By: "ann"}} {
		var storedBytes []int64
		for _, patch := range []string{"", "patch"} {
			cold := ledgertest.NewMemCold()
			s := NewTasks(1, cold, func([]byte) {})
			at := shard.At{Term: 1, TimeMillis: 1000}
			apply := func(c shard.Command) Task {
				at.Index++
				s.Apply(at, new(Compressor).Compress(c).Append(nil), nil)
				puts, deletes, meta := s.Freeze()
				cold.Write(puts, deletes)
				if err := s.Restore(meta); err != nil {
					t.Fatal(err)
				}
				task, _, err := s.Peek(id)
				if err != nil {
					t.Fatal(err)
				}
				return task
			}
			apply(&shard.Format{Version: shard.Format8})
			apply(&Submit{ID: id, Spec: Spec{Fleet: "f", Action: "a", Target: "b", Guarantee: shard.AtLeastOnce, LeaseMillis: 1000}})
			var settlement shard.Command = failure
			if patch != "" {
				settlement = &WithOutputPatch{Patch: patch, Command: failure}
			}
			if got := apply(settlement); got.State != shard.StateFailed || got.OutputPatch != patch {
				t.Errorf("got state %s and patch %q, want failed and %q", got.State, got.OutputPatch, patch)
			}
			storedBytes = append(storedBytes, s.StoredBytes()["f"])
			if got := apply(next); got.OutputPatch != "" {
				t.Errorf("after the %s: got patch %q, want none", name, got.OutputPatch)
			}
		}
		if storedBytes[0] != storedBytes[1] {
			t.Errorf("the quota counts %d bytes with a patch, want %d", storedBytes[1], storedBytes[0])
		}
	}
}
