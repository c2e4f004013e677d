package chaos

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestCheckAcceptsOnlyTheLateResultOfALeaseInDoubt(t *testing.T) {
	for name, tc := range map[string]struct {
		releasedThrough, completedBy, detail string
		valid                                bool
	}{
		"the cluster returned the lease":   {"", "w1", "error", true},
		"the lease was never sent":         {"", "w1", "", false},
		"the holder released the lease":    {"n1", "w1", "error", false},
		"another agent completed the task": {"", "w2", "error", false},
	} {
		t.Run(name, func(t *testing.T) {
			records := []api.Record{
				{Verb: "declare", To: "ready"},
				{Verb: "lease", From: "ready", To: "running", AgentID: "w1", Actor: "n1", Epoch: 11},
				{Verb: "release", From: "running", To: "ready", AgentID: "w1", Actor: tc.releasedThrough, Epoch: 11, Detail: tc.detail},
				{Verb: "complete", From: "ready", To: "completed", AgentID: tc.completedBy, Actor: "n1", Epoch: 11},
			}
			for i := range records {
				records[i].Shard = 1
				records[i].Seq = uint64(i + 1)
				records[i].TaskID = "t1"
			}
			found := Check(&History{Books: []Book{{Records: records}}})
			if tc.valid && len(found) > 0 || !tc.valid && (len(found) != 1 || found[0].Rule != RuleEpoch) {
				t.Errorf("found %v in a history whose validity is %v", found, tc.valid)
			}
		})
	}
}
