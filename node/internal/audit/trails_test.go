package audit

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// A replica can move to another node between any two reads of its journal.
func TestIndexOfAMovedReplicaIsRefused(t *testing.T) {
	logs, err := openMerkleLogs(&route.Settings{FS: vfs.NewMem(), DataDir: "/data"}, "n1", 1, [16]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	_, err = logs.index(1, nil)
	if want := problem.NoReplica(1); err == nil || err.Error() != want.Error() {
		t.Errorf("got %v, want %v", err, want)
	}
}
