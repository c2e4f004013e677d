package ledger

import "testing"

func TestRepeatOfALostEffectIsVerified(t *testing.T) {
	p := newReplica(t)
	apply := func(millis int64, c Command) Outcome {
		o, _ := p.s.Apply(At{Index: uint64(millis), Term: 1, TimeMillis: millis}, c.Append(nil), nil)
		return o
	}
	pay := func(millis int64, key string) Outcome {
		return apply(millis, &Declare{ID: NewTaskID(1, millis, 1), Terms: Terms{Verify: Hook{Action: "find", Target: "bank"}},
			Spec: Spec{Fleet: "web", Action: "pay", Target: "bank", Guarantee: ExactlyOnce, Key: key, LeaseMillis: 1000}})
	}
	apply(1, &Format{Version: FormatNow})
	pay(1000, "lost")
	rows, _, meta := p.s.Freeze()
	fix := must(RepairCheckpoint(1, meta, nil, func(fn func(key, value []byte) error) (err error) {
		for _, row := range rows {
			if row.Key[0] == prefixKey {
				err = fn(row.Key, row.Value)
			}
		}
		return err
	}))
	for _, row := range fix.Rows {
		if row.Value != nil {
			p.cold.write([]KV{row}, nil)
		}
	}
	if err := p.s.Restore(fix.Meta); err != nil {
		t.Fatal(err)
	}
	apply(2000, &ClusterRestored{ClusterID: [16]byte{1}, Name: "n", Shards: 2, Members: []Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: 1 << 40})
	if lost, fresh := pay(3000, "lost"), pay(4000, "fresh"); lost.State != StateUnknown || fresh.State != StateReady {
		t.Errorf("the lost key gives %+v, and a new one %+v", lost, fresh)
	}
}
