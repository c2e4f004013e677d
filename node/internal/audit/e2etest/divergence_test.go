//go:build e2e

package e2etest_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// If one replica's audit log has a different record, Doctor reports it on every node, and the heads
// at a common size differ.
func TestHistoriesDiffer(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	fill(c, c.Nodes[0], 20)
	odd := c.Nodes[1]
	core := realtime.CoreOf(odd)
	finds := func(n *node.Node, what string, finds func(api.DoctorCheck) bool) {
		t.Helper()
		c.Eventually(n.NodeID()+" finds "+what, func() error { // Doctor ignores peers that respond late
			d, err := n.Doctor(t.Context())
			if err != nil {
				return err
			}
			i := slices.IndexFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Name == "histories" })
			if i < 0 || !finds(d.Checks[i]) {
				return fmt.Errorf("%+v", d.Checks)
			}
			return nil
		})
	}
	finds(odd, "one history", func(x api.DoctorCheck) bool { return x.Status == "ok" && !strings.HasPrefix(x.Detail, "0 ") })
	core.Audit.MerkleLogs.RepairLimit.Lock()
	core.Audit.MerkleLogs.RepairLimit.Next = map[uint32]time.Time{1: realtime.ConfigOf(odd).Now().Add(time.Hour)} // postpones the automatic repair
	core.Audit.MerkleLogs.RepairLimit.Unlock()
	journal := filepath.Join(realtime.ConfigOf(odd).DataDir, "journal", "0001.qj")
	_, at := journalFrames(t, journal)
	forge(t, journal, at[4])
	if err := core.Audit.MerkleLogs.Forget(1); err != nil { // also drops any cached root
		t.Fatal(err)
	}
	c.Eventually("the hashes to be rebuilt", func() error {
		l, err := core.Audit.MerkleLog(1)
		if err == nil && l.Head().Size < uint64(len(at)) {
			err = fmt.Errorf("%d of %d", l.Head().Size, len(at))
		}
		return err
	})
	for _, n := range c.Nodes {
		finds(n, "another", func(x api.DoctorCheck) bool {
			return x.Status == "fail" && strings.Contains(x.Detail, "different histories of shard 1") && strings.Contains(x.Hint, "keep both directories")
		})
	}
	sizes := map[uint32]uint64{1: uint64(len(at) - 3)}
	one, err1 := c.Nodes[0].LedgerHeadsAt(t.Context(), sizes)
	two, err2 := odd.LedgerHeadsAt(t.Context(), sizes)
	three, err3 := c.Nodes[2].LedgerHeadsAt(t.Context(), sizes)
	if err1 != nil || err2 != nil || err3 != nil || one[0] == two[0] || one[0] != three[0] {
		t.Errorf("%+v %v, %+v %v, %+v %v", one, err1, two, err2, three, err3)
	}
	if _, err := odd.LedgerHeadsAt(t.Context(), map[uint32]uint64{1: 1 << 40}); realtime.Code(err) != "not_there_yet" {
		t.Errorf("size beyond the log: %v", err)
	}
}
