package raftstore

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// The target of a transfer campaigns only after the leader has given up and appended more entries. It deposes the leader,
// but cannot win.
func TestLateTransferTargetCausesNoLongOutage(t *testing.T) {
	g := newScriptGroup(t, 3)
	leader := g.electFirst()
	var failure error
	leader.TransferLeader(2, func(err error) { failure = err })
	g.process()
	late := g.queue[len(g.queue)-1]
	if late.GetType() != pb.MsgTimeoutNow {
		t.Fatalf("the leader sent %v", late)
	}
	g.cut["2"] = true
	for failure == nil {
		leader.Tick()
		g.deliver(false)
	}
	g.propose(leader, []string{"a"}, false)
	g.deliver(false)

	delete(g.cut, "2")
	g.queue = append(g.queue, late)
	g.deliver(false)
	for range leaderlessTicks {
		leader.Tick()
		g.deliver(false)
	}
	if !leader.leads() || leader.term <= late.GetTerm() {
		t.Errorf("node 1 does not lead again within %d ticks:\n%s", leaderlessTicks, &g.b)
	}
}
