package streaming

import (
	"testing"
	"testing/synctest"
)

// The bubble also fails the test if a worker outlives the last stream.
func TestWorkersAreReusedAndLimitedOnlyWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p workers
		expectIdle := func(want int) {
			t.Helper()
			synctest.Wait()
			p.Lock()
			defer p.Unlock()
			if len(p.idle) != want {
				t.Errorf("%d idle workers, want %d", len(p.idle), want)
			}
		}
		for range 2 {
			p.open()
			p.open()
			for range 3 {
				p.run(func() {})
				expectIdle(1)
			}
			release := make(chan struct{})
			for range 2 * maxIdleWorkers {
				p.run(func() { <-release })
			}
			expectIdle(0)
			close(release)
			p.close()
			expectIdle(maxIdleWorkers)
			p.close()
			expectIdle(0)
		}
	})
}
