package ledger

import (
	"slices"
	"testing"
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
		p, id := newReplica(t), NewTaskID(1, 1000, 1)
		apply := func(millis int64, c Command) Outcome {
			o, _ := p.s.Apply(At{Index: uint64(millis), Term: 1, TimeMillis: millis}, c.Append(nil), nil)
			return o
		}
		var verified []string
		pay := func(millis int64, target, key string) {
			o := apply(millis, &Declare{ID: NewTaskID(1, millis, 1), RequestHash: digest([]byte(key)), Terms: Terms{Verify: Hook{Action: "find", Target: "bank"}},
				Spec: Spec{Fleet: "web", Action: "pay", Target: target, Guarantee: ExactlyOnce, Key: key, LeaseMillis: 1000}})
			if o.State != StateReady {
				verified = append(verified, key)
			}
		}
		apply(1, &Format{Version: FormatNow})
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
			fix.AddRecord(&Record{Seq: c.trimmed + 1, Verb: VerbDeclare, Task: id, Guarantee: ExactlyOnce, Fleet: "web", Capability: "pay:bank", RequestDigest: digest([]byte("lost"))})
			fix.EndRecords()
		}
		patch := map[string]KV{}
		for _, row := range fix.Rows {
			patch[string(row.Key)] = row
		}
		for _, row := range patch {
			if row.Value != nil {
				p.cold.write([]KV{row}, nil)
			}
		}
		if err := p.s.Restore(fix.Meta); err != nil {
			t.Fatal(err)
		}
		apply(2000, &ClusterRestored{ClusterID: [16]byte{1}, Name: "n", Shards: 2, Members: []Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: 1 << 40})
		pay(3000, "bank", "same capability")
		pay(4000, "shop", "other capability")
		pay(2*day, "bank", "later")
		pay(3*day, "bank", "lost")
		if !slices.Equal(verified, c.verified) {
			t.Errorf("%s: verified %q, want %q", name, verified, c.verified)
		}
	}
}
