package ledger

import "testing"

func TestLateCompletion(t *testing.T) {
	id := NewTaskID(1, 1, 1)
	expire := &Expire{ID: id, Agent: "w", Epoch: 5}
	for name, x := range map[string]struct {
		format uint8
		before []Command
		want   Code
	}{
		"expired":         {Format4, []Command{expire}, OK},
		"pinned":          {Format4, []Command{&Pin{ID: id, Agent: "w", Epoch: 5}, expire}, OK},
		"with steps":      {Format4, []Command{saveValue(Claim{ID: id, Agent: "w", Epoch: 5}, "a", []byte(`1`)), expire}, OK},
		"agent lost":      {Format4, []Command{&Expire{ID: id, Agent: "w", Epoch: 5, Reason: ReasonAgentLost}}, OK},
		"format 3":        {Format3, []Command{expire}, StaleLease},
		"attempt timeout": {Format4, []Command{&Expire{ID: id, Agent: "w", Epoch: 5, Reason: ReasonAttemptTimeout}}, StaleLease},
		"another agent":   {Format4, []Command{&Expire{ID: id, Agent: "v", Epoch: 5}}, StaleLease},
		"own failure":     {Format4, []Command{&Fail{ID: id, Agent: "w", Epoch: 5, Retryable: true, Error: "lease_expired"}}, StaleLease},
		"newer pin":       {Format4, []Command{expire, &Pin{ID: id, Agent: "v", Epoch: 6}}, StaleLease},
		"newer step":      {Format4, []Command{expire, saveValue(Claim{ID: id, Agent: "v", Epoch: 6}, "a", []byte(`1`))}, StaleLease},
		"newer expiry":    {Format4, []Command{expire, &Expire{ID: id, Agent: "w", Epoch: 6}}, StaleLease},
		"cancelled":       {Format4, []Command{expire, &Cancel{ID: id}}, StaleLease},
		"manual retry":    {Format4, []Command{expire, &Cancel{ID: id}, &Retry{ID: id}}, StaleLease},
		"restored":        {Format4, []Command{expire, &ClusterRestored{ClusterID: [16]byte{1}, Name: "c", Members: []Node{{RaftID: 1, NodeID: "n", PeerAddr: "n:1"}}, EpochFloor: 9 << EpochTermShift, Shards: 2}}, StaleLease},
	} {
		t.Run(name, func(t *testing.T) {
			p, spec := newPayloadShard(t, x.format), testSpec()
			spec.Retry.InitialDelayMillis = 0
			p.must(submitOf(id, spec))
			for _, c := range x.before {
				p.must(c)
			}
			p.expect(StaleLease, saveValue(Claim{ID: id, Agent: "w", Epoch: 5}, "late", []byte(`1`)))
			for range 2 { // the response may be lost
				p.expect(x.want, &Complete{ID: id, Agent: "w", Epoch: 5, Result: []byte(`7`)})
			}
			if got := p.task(id); x.want == OK && (got.State != StateCompleted || got.Attempts != 1 || string(got.Result) != "7") {
				t.Errorf("%s after %d attempts with %s", got.State, got.Attempts, got.Result)
			}
		})
	}
}
