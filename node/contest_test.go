package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// A lease records its candidates, so that the decision can be replayed with other weights. This
// covers agents that wait on the leader and on another node.
func TestRankingReplay(t *testing.T) {
	t.Parallel()
	for _, a := range []struct {
		name                 string
		here, there          float64
		away                 bool
		success, load, trust float64
		want                 string
	}{
		{"the same weights", .9, .5, false, 0, 0, 0, "here here"},
		{"load counts more", .9, .5, false, 1, 2, 0, "here there load"},
		{"success counts no more", .3, .9, true, 0, 0, 1, "there here node locality"},
		{"success counts, and who is elsewhere", .3, .9, true, 1, 0, 0, "there there"},
	} {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel()
			x := newGiving(t, a.here, a.there)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if !a.away {
				if _, err := x.lead.Heartbeat(ctx, "here", api.Heartbeat{Load: .5}); err != nil {
					t.Fatal(err)
				}
				x.far = x.lead
			}
			id := x.contested(ctx, a.away)
			r, err := NewRankingReplay(a.success, a.load, a.trust)
			if err != nil {
				t.Fatal(err)
			}
			err = x.lead.ExportAudit(ctx, api.AuditFilter{Shard: -1}, func(rec api.Record) error {
				if strings.Contains(rec.Evidence+rec.Detail, "4711") {
					t.Errorf("a record has what the task was given: %+v", rec)
				}
				if rec.TaskID == id {
					r.Add(&rec)
				}
				return nil
			})
			list := r.Differences()
			if err != nil || len(list) != 1 || list[0].Count != 1 || list[0].Task != id || strings.TrimSpace(fmt.Sprint(list[0].Then, " ", list[0].Now, " ", list[0].Rule)) != a.want {
				t.Errorf("%v: %+v, want %s", err, list, a.want)
			}
		})
	}
}

// contested submits tasks until both agents were waiting for one of them, and returns its ID. An
// agent does not count as waiting while it refreshes its rank.
func (x *giving) contested(ctx context.Context, away bool) (id string) {
	at := map[string]*Node{"here": x.lead, "there": x.far}
	waits := map[string]<-chan api.Lease{}
	x.eventually("a lease that two agents waited for", func() error {
		for agent, n := range at {
			if waits[agent] == nil {
				waits[agent] = x.wait(ctx, n, agent)
			}
			x.parked(n, agent, true)
		}
		if away {
			x.known("there")
		}
		id = x.submit(x.lead, api.TaskSpec{Action: "vet", Target: "go", Input: []byte(`{"pin":"4711-0815"}`)})
		var got api.Lease
		agent := "here"
		select {
		case got = <-waits["here"]:
		case got = <-waits["there"]:
			agent = "there"
		}
		waits[agent] = nil
		var record api.Record
		x.eventually("the lease has its record", func() error {
			p, err := x.lead.Audit(ctx, api.AuditFilter{TaskID: id, Verb: "compliance", Shard: -1})
			if err == nil && len(p.Records) != 1 {
				return errors.New("not yet")
			} else if err == nil {
				record = p.Records[0]
			}
			return err
		})
		if strings.Contains(record.Detail, "more waited") {
			return nil
		}
		_, err := at[agent].Settle(ctx, agent, []api.Settlement{{TaskID: id, Epoch: got.Epoch, Verdict: "complete"}})
		return errors.Join(errors.New(record.Detail), err)
	})
	return id
}
