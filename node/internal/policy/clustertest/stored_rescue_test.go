//go:build integration

package clustertest_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/raftstore"
)

// checkpoint is a task shard's rows and metadata.
type checkpoint struct {
	shard uint32
	meta  []byte
	rows  store
}

// readCheckpoints stops the node.
func readCheckpoints(c *nodetest.Cluster) (list []checkpoint) {
	t, n := c.T(), c.Nodes[0]
	shards, raftID := n.Router().Shards(), n.Router().ID.RaftID
	readStore(c)
	n.Stop()
	survivor, err := raftstore.OpenSurvivor(raftstore.Config{Dir: n.Export(), RaftID: raftID})
	if err != nil {
		t.Fatal(err)
	}
	defer survivor.Close()
	for shard := uint32(1); shard < shards; shard++ {
		x := checkpoint{shard: shard, rows: store{}}
		err := survivor.Replay(shard, func(rows raftstore.Reader, meta []byte) error {
			x.meta = slices.Clone(meta)
			return rows.Scan(nil, nil, func(key, value []byte) bool {
				x.rows[storedRow{shard, string(key)}] = slices.Clone(value)
				return true
			})
		}, func(raftstore.Entry) {})
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, x)
	}
	return list
}

// repairWithout repairs a checkpoint that has lost all rows of some kinds.
func (x *checkpoint) repairWithout(t *testing.T, kinds ...string) (fix ledger.CheckpointRepair, lost []storedRow) {
	var remaining []storedRow
	for _, row := range slices.SortedFunc(maps.Keys(x.rows), func(a, b storedRow) int { return strings.Compare(a.key, b.key) }) {
		if slices.Contains(kinds, row.kind().Name) && !row.isCounter() {
			lost = append(lost, row)
		} else {
			remaining = append(remaining, row)
		}
	}
	fix, err := ledger.RepairCheckpoint(x.shard, x.meta, nil, func(visit func(key, value []byte) error) error {
		for _, row := range remaining {
			if err := visit([]byte(row.key), x.rows[row]); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatalf("shard %d without %v: %v", x.shard, kinds, err)
	}
	return fix, lost
}

func checkRescue(c *nodetest.Cluster) {
	t := c.T()
	newTenant(c, "tenant").create(fleetExamples).failRollback()
	for _, x := range readCheckpoints(c) {
		if fix, _ := x.repairWithout(t); fix.LostCount > 0 || len(fix.LostRows) > 0 {
			t.Errorf("intact shard %d has lost %d tasks and %v", x.shard, fix.LostCount, fix.LostRows)
		}
		for _, k := range shard.StoredKinds {
			if fix, lost := x.repairWithout(t, k.Name); len(lost) > 0 && !followsRescueRule(k, &fix, lost) {
				t.Errorf("shard %d without %d rows of %s, whose rule is %q: %d lost and %d incomplete tasks, lost rows %v",
					x.shard, len(lost), k.Name, k.Rescue, fix.LostCount, len(fix.Incomplete), fix.LostRows)
			}
		}
		_, states := x.repairWithout(t, "key_state")
		fix, _ := x.repairWithout(t, "key", "key_state", "key_values", "key_message", "key_receipt")
		if got := fix.LostRows["key_state"]; got != uint64(len(states)) {
			t.Errorf("shard %d without any row of its keys reports %d lost states, want %d", x.shard, got, len(states))
		}
	}
}

func followsRescueRule(k shard.StoredKind, fix *ledger.CheckpointRepair, lost []storedRow) bool {
	rebuilt := func(row storedRow) bool {
		return slices.ContainsFunc(fix.Rows, func(w ledger.KV) bool { return string(w.Key) == row.key && w.Value != nil })
	}
	switch k.Rescue {
	case ledger.RescueCountsTask:
		return fix.LostCount == uint64(len(lost))
	case ledger.RescueNamesTask:
		return len(fix.Incomplete)+len(fix.Lost) > 0
	case ledger.RescueCounts:
		return fix.LostRows[k.Name] == uint64(len(lost))
	case ledger.RescueRebuilds:
		if k.Name == "step_index" { // its counts of signals are only shortcuts
			return slices.ContainsFunc(lost, rebuilt)
		}
		return len(slices.DeleteFunc(lost, rebuilt)) == 0
	}
	return k.Rescue == ledger.RescueWarns
}
