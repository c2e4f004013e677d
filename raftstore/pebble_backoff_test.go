package raftstore

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// failingCompactions is a database whose compactions fail a number of times, and then succeed.
type failingCompactions struct {
	*pebble.DB
	begin     chan struct{} // the first compaction runs until this is closed
	remaining atomic.Int64  // failures
	succeeded chan struct{}
}

func openFailingCompactions(t *testing.T, failures int64, automatic bool) *failingCompactions {
	f := &failingCompactions{begin: make(chan struct{}), succeeded: make(chan struct{}, 1)}
	f.remaining.Store(failures)
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, ".sst") || f.remaining.Load() <= 0 {
			return nil
		}
		<-f.begin
		return errorfs.ErrInjected
	}))
	observe := func(o *pebble.Options) {
		o.DisableTableStats = true
		o.DisableAutomaticCompactions = !automatic
		// Like the state database, this one logs only its first error.
		o.EventListener.BackgroundError = (&backgroundErrors{log: o.EventListener.BackgroundError}).handle
		o.EventListener.CompactionEnd = func(info pebble.CompactionInfo) {
			if info.Err != nil {
				f.remaining.Add(-1)
			} else if f.remaining.Load() <= 0 && len(f.succeeded) == 0 {
				f.succeeded <- struct{}{}
			}
		}
	}
	var err error
	f.DB, _, err = openPebble("state", "state", fs, nil, observe, testDiscard, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // these tables overlap, so a compaction must read them
		f.addTable(t, "k")
	}
	synctest.Wait()
	return f
}

func (f *failingCompactions) addTable(t *testing.T, key string) {
	if err := errors.Join(f.Set([]byte(key), nil, pebble.NoSync), f.Flush()); err != nil {
		t.Fatal(err)
	}
}

func (f *failingCompactions) compact(ctx context.Context, key string) error {
	return f.Compact(ctx, []byte(key), []byte(key+"z"), false)
}

func (f *failingCompactions) expectFailure(t *testing.T, key string) {
	if err := f.compact(t.Context(), key); !errors.Is(err, errorfs.ErrInjected) {
		t.Errorf("the compaction of %s returned %v, want the injected error", key, err)
	}
}

// compactBriefly requests a compaction of a new table, and cancels it before a pause can end.
func (f *failingCompactions) compactBriefly(t *testing.T, key string) {
	f.addTable(t, key)
	ctx, cancel := context.WithTimeout(t.Context(), compactionRetryPause/10)
	defer cancel()
	if err := f.compact(ctx, key); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
}

// Pebble starts a retry in one of two ways, depending on whether another compaction waited for the failed one.
func forEachKindOfRetry(t *testing.T, failures int64, test func(*testing.T, *failingCompactions)) {
	for name, queued := range map[string]bool{"alone": false, "queued": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := openFailingCompactions(t, failures, true)
				if queued {
					f.compactBriefly(t, "q")
				}
				close(f.begin)
				test(t, f)
			})
		})
	}
}

func TestFailedCompactionIsRetriedAfterAPause(t *testing.T) {
	const failures = 20
	forEachKindOfRetry(t, failures, func(t *testing.T, f *failingCompactions) {
		defer f.Close()
		start := time.Now()
		<-f.succeeded
		// A queued compaction follows the first failure without a pause.
		if took := time.Since(start); took < (failures-1)*compactionRetryPause || took > failures*compactionRetryPause {
			t.Errorf("%d failed compactions took %v, want a pause of %v after each", failures, took, compactionRetryPause)
		}
	})
}

// Automatic compactions are off, because Pebble would cache one of them instead of the manual one.
func TestManualCompactionCanBeCancelledInAPause(t *testing.T) {
	for name, keys := range map[string][]string{"alone": {"k"}, "queued": {"k", "q"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := openFailingCompactions(t, int64(len(keys)), false)
				defer f.Close()
				var failing sync.WaitGroup
				for _, key := range keys {
					f.addTable(t, key)
					f.addTable(t, key)
					failing.Go(func() { f.expectFailure(t, key) })
					synctest.Wait()
				}
				close(f.begin)
				failing.Wait()
				synctest.Wait()
				f.compactBriefly(t, "x")
				time.Sleep(compactionRetryPause) // virtual time: Pebble would panic when the pause ends
				synctest.Wait()
				if err := f.compact(t.Context(), "k"); err != nil {
					t.Errorf("the compaction after the cancelled one returned %v", err)
				}
			})
		})
	}
}

// Reclaim and Purge continue with the next range after a failure. Pebble does not retry these compactions.
func TestFailedManualCompactionsDoNotPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ranges = 10
		f := openFailingCompactions(t, 1+ranges, false)
		defer f.Close()
		f.addTable(t, "q")
		f.addTable(t, "q")
		start := time.Now()
		var callers sync.WaitGroup
		callers.Go(func() { f.expectFailure(t, "k") })
		synctest.Wait()
		callers.Go(func() {
			for range ranges { // the first waits for the compaction of k
				f.expectFailure(t, "q")
			}
		})
		synctest.Wait()
		close(f.begin)
		callers.Wait()
		if took := time.Since(start); took > 0 {
			t.Errorf("%d failed manual compactions took %v, want no wait", ranges, took)
		}
	})
}

func TestCloseEndsThePauseBeforeARetry(t *testing.T) {
	forEachKindOfRetry(t, 20, func(t *testing.T, f *failingCompactions) {
		synctest.Wait()
		start := time.Now()
		if err := f.Close(); err != nil || time.Since(start) > 0 {
			t.Errorf("Close returned %v after %v, want success without a wait", err, time.Since(start))
		}
	})
}
