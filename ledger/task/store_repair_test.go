package task

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// loseRows deletes a random tenth of a shard's rows, and loads the repaired checkpoint.
func loseRows(t *testing.T, r *rand.Rand, s *Tasks, cold *ledgertest.MemCold) {
	t.Helper()
	puts, deletes, meta := s.Freeze()
	cold.Write(puts, deletes)
	var before []shard.TaskID
	for _, key := range slices.Clone(cold.Keys) {
		if key[0] == prefixOpen || key[0] == prefixEnded {
			before = append(before, shard.TaskID([]byte(key[1:])))
		}
		if r.IntN(10) == 0 {
			cold.Write(nil, [][]byte{[]byte(key)})
		}
	}
	fix := loadRepaired(t, s, cold, meta)
	var lost uint64
	for _, id := range before {
		switch _, e := s.find(id); {
		case e == nil:
			lost++
		case slices.Contains(fix.Lost, id):
			t.Errorf("task %s is reported as lost, but exists", id)
		case e.key != [16]byte{}:
			if owner := s.findKey(new(e.key)); owner == nil || owner.id != id {
				t.Errorf("task %s lost its key", id)
			}
		}
	}
	if lost == 0 || lost != fix.LostCount {
		t.Errorf("%d tasks are lost, and %d reported", lost, fix.LostCount)
	}
}

// After a repair, the rest of the log and the restore apply without a panic, whichever rows were lost.
func TestRepairedCheckpointContinues(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many random histories")
	}
	for seed := range uint64(20) {
		r := testseed.Rand(seed, 1)
		log, at := randomLog(r, 2000)
		if seed%2 == 0 {
			w := newStepWorld(t, seed)
			w.run(3000)
			log, at = w.log, w.at
		}
		restored := &shard.ClusterRestored{ClusterID: [16]byte{1}, Name: "n", Shards: 3, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: 1 << 40}
		p := newReplica(t)
		for i, command := range log {
			if i == len(log)*4/5 {
				loseRows(t, r, p.s, p.cold)
			}
			p.s.Apply(at[i], command, nil)
		}
		for _, c := range []shard.Command{&shard.Format{Version: shard.FormatNow}, restored} {
			if o, _ := p.s.Apply(at[len(at)-1], c.Append(nil), nil); o.Code != shard.OK {
				t.Fatalf("seed %d: %T: %+v", seed, c, o)
			}
		}
	}
}

func loadRepaired(t *testing.T, s *Tasks, cold *ledgertest.MemCold, meta []byte) CheckpointRepair {
	t.Helper()
	fix := must(RepairCheckpoint(1, meta, nil, func(fn func(key, value []byte) error) error {
		for _, key := range cold.Keys {
			if err := fn([]byte(key), cold.Rows[key]); err != nil {
				return err
			}
		}
		return nil
	}))
	for _, row := range fix.Rows {
		if row.Value == nil {
			cold.Write(nil, [][]byte{row.Key})
		} else {
			cold.Write([]shard.KV{row}, nil)
		}
	}
	defer checkStoredBytes(t, s)
	if err := s.Restore(fix.Meta); err != nil {
		t.Fatal(err)
	}
	return fix
}

func TestRepairedCheckpointTakesALostSignalAgain(t *testing.T) {
	c, id := newShardSet(t), shard.NewTaskID(1, 1, 1)
	signal := &Signal{ID: id, Name: "go", Key: "k", By: "ann", Value: []byte("1")}
	c.must(1, submitOf(id, testSpec()))
	c.must(1, saveValue(Claim{ID: id, Agent: "w", Epoch: 1}, "a", []byte("1")))
	c.must(1, signal)
	meta, row := c.checkpoint(1).meta, stepKey(id, 2)
	c.colds[1].Write(nil, [][]byte{row[:]})
	loadRepaired(t, c.shards[1], c.colds[1], meta)
	c.restart(1)
	if o := c.apply(1, signal); o.Replayed || o.Detail != "go#1" {
		t.Errorf("the signal does not replace the lost one: %+v", o)
	}
}
