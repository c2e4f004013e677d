package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestAckAcceptsAnyOrder(t *testing.T) {
	s, want := fencedShard(t, 1)
	for range 4 {
		s.sendToShard(2, &ChildRelease{})
	}
	want(shard.OK, &Ack{Seqs: []uint64{4, 1, 2}})
	if left := s.Outbox(4); len(left) != 1 || left[0].Seq != 3 {
		t.Errorf("the outbox has %v, want only message 3", left)
	}
}

// A retry deletes a failed step, and the task creates it again under the same name.
func TestRedeliveredReportSparesARetriedStep(t *testing.T) {
	c := newLossRun(t, 1)
	parent, child, _ := c.family(false)
	c.must(child.Shard(), &Cancel{ID: child})
	report := c.shards[child.Shard()].Outbox(1)[0]
	c.settle()
	c.must(parent.Shard(), &Cancel{ID: parent})
	c.must(parent.Shard(), &RetryFrom{Retry{ID: parent}, "leaf"})
	c.child(c.claim(parent), "leaf", false)
	c.applyBytes(report.Shard, report.Command)
	if s := c.child(c.claim(parent), "leaf", false); s.State != StepOpen {
		t.Errorf("after the old step's report, the new step is %+v, want it open", s)
	}
}
