package peer

import "testing"

func TestKnownProcessesAreLimited(t *testing.T) {
	r := newRemote(t.Context(), 1)
	for id := range uint64(maxKnownProcesses + 1) {
		r.recordProcess(process{ID: id + 1}, "")
	}
	if known := r.mu.processes; len(known) != maxKnownProcesses || known[0].id != 2 {
		t.Errorf("got %v, want the last %d processes", known, maxKnownProcesses)
	}
}
