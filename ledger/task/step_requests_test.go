package task

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestNotesAreNoEffectsFromFormat7(t *testing.T) {
	for _, test := range []struct {
		format  shard.Format
		records []string
		want    shard.Code
	}{
		{shard.Format{Version: shard.Format6}, []string{"!wait=1"}, shard.BadState},
		{shard.Format{Version: shard.Format7}, []string{"!wait=1"}, shard.OK},
		{shard.Format{Version: shard.Format7}, []string{"!wait=1", "submit"}, shard.NeedsChoice},
	} {
		t.Run(fmt.Sprint(test.format.Version, test.records), func(t *testing.T) {
			w := newKeyWorldFormat6(t, 1)
			w.do(&test.format)
			w.send("1", "2")
			w.read(1)
			c := w.claim()
			w.do(&RecordRequests{Claim: c, Requests: test.records})
			w.do(&Fail{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Error: "down"})
			w.complete("8")
			w.equal("plan has no effect", must(w.shards[1].RetryPlan(c.ID)).Effects.First == "", test.want == shard.OK)
			w.want(test.want, &Retry{ID: c.ID})
		})
	}
}
