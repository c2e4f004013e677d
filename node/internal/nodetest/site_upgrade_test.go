//go:build integration

package nodetest_test

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// heldPeriod is long enough for the script held-format, each of whose refusals takes five seconds.
const heldPeriod = 15 * time.Second

// upgradeHub uses the link while the hub holds an older format, and releases that format while tasks cross. It precedes the
// faults, because the scripts assume that every node has the newest format.
func (s *siteSimulation) upgradeHub() {
	end := time.Now().Add(heldPeriod)
	stop := s.c.StartWorker(s.c.Admin, client.WorkConfig{
		Manifest: api.Manifest{AgentID: "early", FleetID: "hq", Dedicated: true, Capabilities: []api.Capability{{Action: "store", Target: "early"}}},
		Handler:  func(context.Context, *client.Task) (any, error) { return true, nil }})
	defer func() { s.must(stop()) }()
	s.expect("upgrade", "a reused key runs again under the held format", s.reusedKeyRunsAgain(), s.heldFormat >= ledger.Format8)
	s.expect("upgrade", "the audit log names a credential under the held format", s.auditNamesCredential("before"), false)
	s.submit()
	s.pass(time.Until(end))

	for range 4 {
		s.submit()
	}
	s.pass(s.upTo(400 * time.Millisecond))
	logf("the hub's format is released")
	s.releaseFormat(nil, 0)
	s.awaitEvery(loopInterval, "the upgrade", func(context.Context) error {
		for _, n := range s.c.Running() {
			for shard := range n.Router().Shards() {
				if format := n.Router().FormatOf(shard); format < ledger.FormatNow {
					return fmt.Errorf("shard %d has the format %d on %s", shard, format, n.ID)
				}
			}
		}
		return nil
	})
	s.expect("upgrade", "a key from before the upgrade runs again", s.reusedKeyRunsAgain(), true)
	s.expect("upgrade", "the audit log names a credential", s.auditNamesCredential("after"), true)
}

// reusedKeyRunsAgain uploads a key twice, and purges each task at the site. It reports whether the second has a copy of its own.
func (s *siteSimulation) reusedKeyRunsAgain() bool {
	var copies [2]int
	for i := range copies {
		id := s.device.Submit(api.TaskSpec{Action: "store", Target: "early", IdempotencyKey: "early"})
		s.awaitEvery(loopInterval, "an upload", func(ctx context.Context) error {
			task, err := s.site.Client.Task(ctx, id, 0)
			if err == nil && task.State != "completed" {
				return fmt.Errorf("it is %s", task.State)
			}
			return err
		})
		filter := api.TaskFilter{Action: "store", Target: "early"}
		page, err := s.hub.Client.Tasks(s.t.Context(), filter)
		s.must(err)
		copies[i] = len(page.Tasks)
		s.must(nodetest.Err(s.site.Client.Bulk(s.t.Context(), filter, api.BulkRequest{Verb: api.BulkPurge, Reason: "clean-up"}, nil)))
	}
	return copies[1] > copies[0]
}

// auditNamesCredential creates a budget, and reports whether its audit record has the name of its credential.
func (s *siteSimulation) auditNamesCredential(budget string) (named bool) {
	const credential = "crm"
	s.must(nodetest.Err(s.hub.Client.PutBudget(s.t.Context(), api.Budget{Name: budget, Credential: credential, Calls: 1})))
	s.awaitEvery(loopInterval, "the audit log", func(ctx context.Context) error {
		page, err := s.hub.Client.Audit(ctx, api.AuditFilter{Verb: ledger.VerbBudgetPut, Limit: api.MaxPage})
		if err != nil {
			return err
		}
		for _, r := range page.Records {
			if r.Object == "budget/"+budget {
				named = strings.Contains(r.New, credential)
				return nil
			}
		}
		return fmt.Errorf("it has no record of the budget %s", budget)
	})
	return named
}
