package task

import (
	"encoding/binary"
	"encoding/hex"
	"testing"

	"github.com/quorate/quorate/ledger/internal/goldenfile"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// Release fe046e8f wrote this checkpoint of 60 tasks with lowered limits, because the backlog that a node needs for stub
// rows is too large for the archives of node/testdata/released. The tasks have several fleets, actions and priorities,
// delays, deadlines, sessions and failed attempts. One has an affinity key, and one is cancelled.
func TestReleasedStubRowsKeepTheirMeaning(t *testing.T) {
	names, values := goldenfile.Lines(t, "testdata/backlog_format7.txt")
	cold := ledgertest.NewMemCold()
	for _, name := range names[2:] { // the rows follow "meta" and "digest"
		key, err := hex.DecodeString(name)
		if err != nil {
			t.Fatal(err)
		}
		cold.Write([]shard.KV{{Key: key, Value: values[name]}}, nil)
	}
	if read := compareStubRows(t, cold, values["meta"]); read != 2 {
		t.Errorf("a restart reads %d task rows, want only the 2 that no stub row covers", read)
	}
	restarted := newPagedTwin(t, 1, cold, values["meta"])
	if got, want := restarted.Digest(), binary.BigEndian.Uint64(values["digest"]); got != want {
		t.Errorf("the restored shard has the digest %x, want %x", got, want)
	}
}
