package repair

import (
	"fmt"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/raftstore"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openState(t *testing.T, disk files.FS) *State {
	noError(t, disk.MkdirAll("/data/state"))
	id, err := bootstrap.Open(disk, "/data", "n1", "quorate")
	noError(t, err)
	return Open(disk, "/data", id, slog.New(slog.DiscardHandler), time.Now)
}

func TestInterruptedRepairKeepsBothStores(t *testing.T) {
	disk := files.FS{FS: vfs.NewMem()}
	s := openState(t, disk)
	for _, text := range []string{"first", "second"} {
		noError(t, disk.Replace("/data/marks", []byte(text)))
		s.Found(raftstore.ErrCorrupt)
		next := s.id
		next.RaftID = s.Pending().New
		noError(t, s.SetAside(next))
	}
	first, _ := disk.Read("/data/damaged/marks")
	second, _ := disk.Read(fmt.Sprintf("/data/damaged/%016x/marks", s.Pending().Old))
	if string(first) != "first" || string(second) != "second" {
		t.Errorf("got %q and %q", first, second)
	}
}

func TestRepairIgnoresDiskBudget(t *testing.T) {
	for free, want := range map[int64]bool{-1: false, 1 << 30: false, 99 << 20: true} {
		h := raftstore.DiskHealth{FreeBytes: free, ReserveBytes: 100 << 20, UsedBytes: 2, BudgetBytes: 1, Low: true}
		if fileSystemFull(h) != want {
			t.Errorf("%d bytes free: want %v", free, want)
		}
	}
}

func TestRepairRetryBacksOffAcrossRestarts(t *testing.T) {
	disk := files.FS{FS: vfs.NewMem()}
	openState(t, disk).Found(raftstore.ErrCorrupt)
	for _, seconds := range []int{30, 60, 120, 240, 480, 960, 960} {
		s, delay := openState(t, disk), time.Duration(seconds)*time.Second
		if s.BeginRetry(delay-1) || !s.BeginRetry(delay) {
			t.Fatalf("the delay is not %v", delay)
		}
	}
}

func TestMirrorRepairsUnreadableFile(t *testing.T) {
	disk := files.FS{FS: vfs.NewMem()}
	openState(t, disk)
	_, err := Mirror(disk, "/data")
	noError(t, err)
	bad := errorfs.Wrap(disk.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen && op.Path == "/data/"+bootstrap.FileName {
			return syscall.EIO
		}
		return nil
	}))
	if restored, err := Mirror(files.FS{FS: bad}, "/data"); err != nil || len(restored) != 1 {
		t.Errorf("restored %v: %v", restored, err)
	}
}
