package raftstore

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestFailedCompactionIsRetriedAfterAPause(t *testing.T) {
	var unreadable atomic.Bool
	unreadable.Store(true)
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if unreadable.Load() && op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
			return errorfs.ErrInjected
		}
		return nil
	}))
	failed, succeeded := make(chan time.Time, 3), make(chan struct{}, 1)
	observe := func(o *pebble.Options) {
		// Like the state database, this one logs only its first error.
		o.EventListener.BackgroundError = (&backgroundErrors{log: o.EventListener.BackgroundError}).handle
		o.EventListener.CompactionEnd = func(info pebble.CompactionInfo) {
			switch {
			case info.Err != nil && len(failed) < cap(failed):
				failed <- time.Now()
			case info.Err == nil && !unreadable.Load() && len(succeeded) == 0:
				succeeded <- struct{}{}
			}
		}
	}
	db, _, err := openPebble("state", "state", fs, nil, observe, testDiscard, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for range 6 { // these tables overlap, so a compaction must read them
		if err := errors.Join(db.Set([]byte("k"), nil, pebble.NoSync), db.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	previous := <-failed
	for retry := 1; retry < cap(failed); retry++ {
		next := <-failed
		if pause := next.Sub(previous); pause < compactionRetryPause {
			t.Errorf("retry %d of a compaction came after %v, want at least %v", retry, pause, compactionRetryPause)
		}
		previous = next
	}
	unreadable.Store(false)
	<-succeeded
}
