package raftstore

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Pebble panics if it caches a manual compaction while none runs, and the caller then cancels it. A failed compaction
// for which no other waited must therefore free its slot before it pauses.
func TestManualCompactionFollowsAFailedOneAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
				return syscall.ENOSPC
			}
			return nil
		}))
		db, _, err := openPebble("state", "state", fs, nil, stateOptions, testDiscard, func(err error) { t.Error(err) })
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		for range 2 { // these tables overlap, so a compaction must rewrite them
			if err := errors.Join(db.Set([]byte("k"), nil, pebble.NoSync), db.Flush()); err != nil {
				t.Fatal(err)
			}
		}
		full.Store(true)
		if err := db.Compact(t.Context(), []byte("a"), []byte("z"), false); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("a compaction on a full disk returned %v, want ENOSPC", err)
		}
		full.Store(false)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := db.Compact(ctx, []byte("a"), []byte("z"), false); err != nil {
			t.Errorf("the next compaction returned %v, want success without a wait", err)
		}
	})
}
