package repair

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/raftstore"
)

func TestSetAsideSurvivesPowerLossAtEveryStep(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(disk files.FS) (*State, bootstrap.Identity) {
		id, err := bootstrap.Open(disk, "/data", "n1", "quorate")
		must(err)
		return Open(disk, "/data", id, slog.New(slog.DiscardHandler), time.Now), id
	}
	memory, recording := vfs.NewCrashableMem(), false
	var crashes []files.FS
	crash := func(errorfs.Op) error {
		if recording {
			crashes = append(crashes, files.FS{FS: memory.CrashClone(vfs.CrashCloneCfg{})})
		}
		return nil
	}
	disk := files.FS{FS: errorfs.Wrap(memory, errorfs.InjectorFunc(crash))}
	must(disk.MkdirAll("/data"))
	state, next := open(disk)
	names := []string{"log/0.wal", "log/1.wal", "state/1.sst", "marks"}
	for _, name := range names {
		must(disk.MkdirAll(filepath.Dir("/data/" + name)))
		must(disk.Replace("/data/"+name, []byte(name)))
	}
	state.Found(raftstore.ErrCorrupt)
	next.RaftID, recording = state.Pending().New, true
	must(state.SetAside(next))
	for step, disk := range crashes {
		state, _ := open(disk)
		if whole, _ := disk.Exists("/data/" + names[0]); state.Pending().New != next.RaftID || !whole && !state.Pending().Swapped {
			t.Fatalf("step %d: %+v", step, state.Pending())
		}
		if state.Damaged() {
			must(state.SetAside(next))
		}
		for _, name := range names {
			left, _ := disk.Exists("/data/" + name)
			if b, _ := disk.Read("/data/damaged/" + name); left || string(b) != name {
				t.Fatalf("step %d: %s: left in place %v, set aside %q", step, name, left, b)
			}
		}
	}
}
