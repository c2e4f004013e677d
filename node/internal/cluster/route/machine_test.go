package route

import (
	"bytes"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/quorate/quorate/ledger"
)

// Continuously overlapping readers do not starve a checkpoint.
func TestReadersDoNotStarveCheckpoints(t *testing.T) {
	var m TaskMachine
	var readers, begun sync.WaitGroup
	stop := make(chan struct{})
	for i := range 16 {
		begun.Add(1)
		readers.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				m.rlock()
				if n == 0 {
					begun.Done()
				}
				time.Sleep(time.Millisecond + time.Duration(i)*170*time.Microsecond) // staggered read times, so that the readers always overlap
				m.Mu.RUnlock()
			}
		})
	}
	begun.Wait()
	in := make(chan struct{})
	go func() { // exits no later than the readers
		for range 20 {
			m.lockLowPriority()
			m.Mu.Unlock()
		}
		close(in)
	}()
	select {
	case <-in:
	case <-time.After(60 * time.Second):
		t.Error("the lock was never free")
	}
	close(stop)
	readers.Wait()
	<-in
}

// memoryRows is a ledger.Cold for point reads.
type memoryRows struct {
	ledger.Cold
	rows   []ledger.KV
	onRead func()
}

func (c *memoryRows) Get(key []byte) ([]byte, bool, error) {
	c.onRead()
	i := slices.IndexFunc(c.rows, func(r ledger.KV) bool { return bytes.Equal(r.Key, key) })
	return c.rows[i].Value, true, nil
}

func TestApplyReadsAheadWithPriority(t *testing.T) {
	id, cold, waits := ledger.NewTaskID(1, 1, 1), new(memoryRows), 0
	m := TaskMachine{Waits: prometheus.ObserverFunc(func(float64) { waits++ })}
	tasks := ledger.NewTasks(1, cold, func([]byte) {})
	tasks.SetCacheBytes(1)
	spec := ledger.Spec{Fleet: "f", Action: "a", Target: "b", LeaseMillis: 1000, Guarantee: ledger.AtLeastOnce, Priority: ledger.PriorityNormal}
	if o, _ := tasks.Apply(ledger.At{TimeMillis: 1}, (&ledger.Submit{ID: id, Spec: spec}).Append(nil), nil); o.Code != ledger.OK {
		t.Fatal(o)
	}
	cold.rows, _, _ = tasks.Freeze()
	tasks.Thaw()
	m.Mu.Tasks = tasks
	m.paged.Store(1)
	cold.onRead = func() { // a reader holds the lock until a writer queues for it
		m.Mu.RLock()
		go func() {
			for m.Mu.TryRLock() {
				m.Mu.RUnlock()
				runtime.Gosched()
			}
			m.Mu.RUnlock()
		}()
	}
	m.readAheadToApply([][]byte{(&ledger.Due{ID: id}).Append(nil)})
	if paged := tasks.Paging().Tasks; waits != 1 || paged != 0 {
		t.Errorf("%d waits with priority, and %d tasks on disk", waits, paged)
	}
}
