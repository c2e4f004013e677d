package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestLateCompletion(t *testing.T) {
	id := shard.NewTaskID(1, 1, 1)
	expire := &Expire{ID: id, Agent: "w", Epoch: 5}
	for name, x := range map[string]struct {
		format uint8
		before []shard.Command
		want   shard.Code
	}{
		"expired":         {shard.Format4, []shard.Command{expire}, shard.OK},
		"pinned":          {shard.Format4, []shard.Command{&Pin{ID: id, Agent: "w", Epoch: 5}, expire}, shard.OK},
		"with steps":      {shard.Format4, []shard.Command{saveValue(Claim{ID: id, Agent: "w", Epoch: 5}, "a", []byte(`1`)), expire}, shard.OK},
		"agent lost":      {shard.Format4, []shard.Command{&Expire{ID: id, Agent: "w", Epoch: 5, Reason: ReasonAgentLost}}, shard.OK},
		"format 3":        {shard.Format3, []shard.Command{expire}, shard.StaleLease},
		"attempt timeout": {shard.Format4, []shard.Command{&Expire{ID: id, Agent: "w", Epoch: 5, Reason: ReasonAttemptTimeout}}, shard.StaleLease},
		"another agent":   {shard.Format4, []shard.Command{&Expire{ID: id, Agent: "v", Epoch: 5}}, shard.StaleLease},
		"own failure":     {shard.Format4, []shard.Command{&Fail{ID: id, Agent: "w", Epoch: 5, Retryable: true, Error: "lease_expired"}}, shard.StaleLease},
		"newer pin":       {shard.Format4, []shard.Command{expire, &Pin{ID: id, Agent: "v", Epoch: 6}}, shard.StaleLease},
		"newer step":      {shard.Format4, []shard.Command{expire, saveValue(Claim{ID: id, Agent: "v", Epoch: 6}, "a", []byte(`1`))}, shard.StaleLease},
		"newer expiry":    {shard.Format4, []shard.Command{expire, &Expire{ID: id, Agent: "w", Epoch: 6}}, shard.StaleLease},
		"cancelled":       {shard.Format4, []shard.Command{expire, &Cancel{ID: id}}, shard.StaleLease},
		"manual retry":    {shard.Format4, []shard.Command{expire, &Cancel{ID: id}, &Retry{ID: id}}, shard.StaleLease},
		"restored":        {shard.Format4, []shard.Command{expire, &shard.ClusterRestored{ClusterID: [16]byte{1}, Name: "c", Members: []shard.Node{{RaftID: 1, NodeID: "n", PeerAddr: "n:1"}}, EpochFloor: 9 << EpochTermShift, Shards: 2}}, shard.StaleLease},
	} {
		t.Run(name, func(t *testing.T) {
			p, spec := newPayloadShard(t, x.format), testSpec()
			spec.Retry.InitialDelayMillis = 0
			p.must(submitOf(id, spec))
			for _, c := range x.before {
				p.must(c)
			}
			p.expect(shard.StaleLease, saveValue(Claim{ID: id, Agent: "w", Epoch: 5}, "late", []byte(`1`)))
			for range 2 { // the response may be lost
				p.expect(x.want, &Complete{ID: id, Agent: "w", Epoch: 5, Result: []byte(`7`)})
			}
			if got := p.task(id); x.want == shard.OK && (got.State != shard.StateCompleted || got.Attempts != 1 || string(got.Result) != "7") {
				t.Errorf("%s after %d attempts with %s", got.State, got.Attempts, got.Result)
			}
		})
	}
}
