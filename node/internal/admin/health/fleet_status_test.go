package health

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

// noRows is an empty checkpoint.
type noRows struct{}

func (noRows) Get([]byte) ([]byte, bool, error)                       { return nil, false, nil }
func (noRows) Scan(_, _ []byte, _ func(key, value []byte) bool) error { return nil }

// A scan that exceeds its budget continues with the next request, and a large result is cached.
func TestCensusResumesAndCaches(t *testing.T) {
	tasks, index := ledger.NewTasks(1, noRows{}, func([]byte) {}), uint64(0)
	_, _, meta := tasks.Freeze() // restoring a checkpoint leaves the index unbuilt
	if err := tasks.Restore(meta); err != nil {
		t.Fatal(err)
	}
	finish := func(fleet string, count int) {
		for range count {
			id := ledger.NewTaskID(1, 1, index)
			spec := ledger.Spec{Fleet: fleet, Action: "a", Target: "b", Priority: ledger.PriorityNormal, Guarantee: ledger.AtLeastOnce, LeaseMillis: 1000}
			for _, c := range []ledger.Command{&ledger.Submit{ID: id, Spec: spec}, &ledger.Cancel{ID: id}} {
				index++
				if o, _ := tasks.Apply(ledger.At{Index: index}, c.Append(nil), nil); o.Code != ledger.OK {
					t.Fatalf("%T: %+v", c, o)
				}
			}
		}
	}
	finish("web", censusCached)
	finish("pay", 1)
	var c census
	clock := time.Unix(0, 0)
	view := func(read func(*ledger.Tasks)) { read(tasks); clock = clock.Add(censusBudget) }
	pay := func() (cancelled uint64, requests int) {
		for {
			counts, err := c.counts(view, func() time.Time { return clock }, censusBudget)
			if requests++; err != nil {
				t.Fatal(err)
			}
			if c.partial == nil {
				return counts["pay"].states[ledger.StateCancelled], requests
			}
		}
	}
	if got, requests := pay(); got != 1 || requests < 2 {
		t.Fatalf("counted %d tasks in %d requests; want 1 in several", got, requests)
	}
	finish("pay", 1)
	if got, requests := pay(); got != 1 || requests != 1 {
		t.Errorf("counted %d tasks in %d requests; want the cached result", got, requests)
	}
	clock = c.until
	if got, _ := pay(); got != 2 {
		t.Errorf("counted %d tasks after the cache expired, want 2", got)
	}
}
