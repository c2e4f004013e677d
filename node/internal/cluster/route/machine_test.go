package route

import (
	"sync"
	"testing"
	"time"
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
