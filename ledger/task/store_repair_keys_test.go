package task

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

func TestRepeatOfALostEffectIsVerified(t *testing.T) {
	const day = 24 * 3_600_000
	for name, c := range map[string]struct {
		keyRow, named, journal bool
		trimmed                uint64
		verified               []string
	}{
		"key":     {keyRow: true, verified: []string{"lost"}},
		"journal": {journal: true, verified: []string{"same capability", "lost"}},
		"named":   {named: true, journal: true, verified: []string{"same capability", "lost"}},
		"trimmed": {journal: true, trimmed: 9, verified: []string{"same capability", "other capability", "lost"}},
		"nothing": {verified: []string{"same capability", "other capability"}},
	} {
		p, id := newReplica(t), shard.NewTaskID(1, 1000, 1)
		apply := func(millis int64, c shard.Command) shard.Outcome {
			o, _ := p.s.Apply(shard.At{Index: uint64(millis), Term: 1, TimeMillis: millis}, c.Append(nil), nil)
			return o
		}
		var verified []string
		pay := func(millis int64, target, key string) {
			o := apply(millis, &Declare{ID: shard.NewTaskID(1, millis, 1), RequestHash: wire.Digest([]byte(key)), Terms: Terms{Verify: Hook{Action: "find", Target: "bank"}},
				Spec: Spec{Fleet: "web", Action: "pay", Target: target, Guarantee: shard.ExactlyOnce, Key: key, LeaseMillis: 1000}})
			if o.State != shard.StateReady {
				verified = append(verified, key)
			}
		}
		apply(1, &shard.Format{Version: shard.FormatNow})
		pay(1000, "bank", "lost")
		rows, _, meta := p.s.Freeze()
		var unreadable [][]byte
		if c.named {
			unreadable = append(unreadable, append([]byte{prefixOpen}, id[:]...))
		}
		fix := must(RepairCheckpoint(1, meta, unreadable, func(fn func(key, value []byte) error) (err error) {
			for _, row := range rows {
				if c.keyRow && row.Key[0] == prefixKey {
					err = fn(row.Key, row.Value)
				}
			}
			return err
		}))
		if c.journal && fix.LacksKeys() {
			fix.AddRecord(&shard.Record{Seq: c.trimmed + 1, Verb: shard.VerbDeclare, Task: id, Guarantee: shard.ExactlyOnce, Fleet: "web", Capability: "pay:bank", RequestDigest: wire.Digest([]byte("lost"))})
			fix.EndRecords()
		}
		patch := map[string]shard.KV{}
		for _, row := range fix.Rows {
			patch[string(row.Key)] = row
		}
		for _, row := range patch {
			if row.Value != nil {
				p.cold.Write([]shard.KV{row}, nil)
			}
		}
		if err := p.s.Restore(fix.Meta); err != nil {
			t.Fatal(err)
		}
		apply(2000, &shard.ClusterRestored{ClusterID: [16]byte{1}, Name: "n", Shards: 2, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: 1 << 40})
		pay(3000, "bank", "same capability")
		pay(4000, "shop", "other capability")
		pay(2*day, "bank", "later")
		pay(3*day, "bank", "lost")
		if !slices.Equal(verified, c.verified) {
			t.Errorf("%s: verified %q, want %q", name, verified, c.verified)
		}
	}
}
