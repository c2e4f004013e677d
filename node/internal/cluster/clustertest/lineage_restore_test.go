//go:build integration

package clustertest_test

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRestoringTwiceReusesNothing(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, ids := t.Context(), make(chan string, 100)
		url, _ := c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { ids <- r.Header.Get("Webhook-Id") }))
		_, err := c.Admin.PutWebhook(ctx, api.NewWebhook{Name: "all", URL: url, Events: []string{"complete"}})
		check(t, err)
		task := c.Submit(api.TaskSpec{Action: "do", Target: "it"})
		backup := c.Backup()

		seen, cursor := map[string]bool{}, ""
		var epochs [3]uint64
		for round := range 3 {
			if round > 0 {
				c.Restore(node.RestoreConfig{Backup: backup})
				err := c.Admin.Events(ctx, cursor, func(api.Event) error { return io.EOF })
				if nodetest.Code(err) != "bad_event_id" {
					t.Errorf("cursor of the previous cluster: %v", err)
				}
			}
			c.Register("worker", "do:it")
			lease := c.Lease("worker")
			c.Settle("worker", lease, api.Settlement{Verdict: api.VerdictComplete})
			n := c.Nodes[0]
			_, pushErr := n.SetPush(ctx, api.Push{TaskID: task, URL: url})
			_, testErr := n.TestWebhook(ctx, "all")
			held, reserveErr := n.Reserve(ctx, []api.NewReservation{{AgentID: "worker", Repository: "repo", Paths: []string{"a"}}}, 0)
			leader, err := n.StandForLeader(ctx, api.Candidacy{AgentID: "worker"}, 10*time.Second)
			check(t, errors.Join(pushErr, testErr, reserveErr, err))
			for i, epoch := range [...]uint64{lease.Epoch, held[0].Epoch, leader.Term} {
				if epoch <= epochs[i] {
					t.Errorf("round %d: fencing token %d is %d after %d", round, i, epoch, epochs[i])
				}
				epochs[i] = epoch
			}
			for range 3 {
				id := <-ids
				if seen[id] {
					t.Errorf("round %d reuses ID %s", round, id)
				}
				seen[id] = true
			}
			_ = c.Admin.Events(ctx, "start", func(e api.Event) error { cursor = e.ID; return io.EOF })
		}
		c.VerifyLedgers()
	})
}

func TestRedeliveryAfterRestoreKeepsItsID(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ids := make(chan string, 100)
		url, _ := c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			ids <- r.Header.Get("Webhook-Id")
			<-r.Context().Done()
		}))
		_, err := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "all", URL: url, Events: []string{"submit"}})
		check(t, err)
		c.Submit(api.TaskSpec{Action: "do", Target: "it"})
		first := <-ids
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		if again := <-ids; again != first {
			t.Errorf("event %s was delivered again as %s", first, again)
		}
	})
}
