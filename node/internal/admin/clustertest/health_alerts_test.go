//go:build integration

package clustertest_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestCountsAreExactOrPartial(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		const tasks = 40
		byShard := map[uint32]int{}
		for i := range tasks {
			byShard[c.ShardOf(c.Submit(api.TaskSpec{Action: "a", Target: "b", IdempotencyKey: fmt.Sprint(i)}))]++
		}
		frozen := c.Leader(1)
		observer := c.Running(frozen)[0]
		partial := func() bool {
			v, err := observer.Cluster(t.Context())
			want := tasks
			for _, shard := range v.MissingShards {
				want -= byShard[shard]
			}
			if err != nil || v.Tasks["ready"] != want || v.Partial != (len(v.MissingShards) > 0) {
				t.Fatalf("counted %v without shards %v (partial: %t, %v), want %d", v.Tasks, v.MissingShards, v.Partial, err, want)
			}
			return v.Partial
		}
		c.Partition(frozen)
		if !partial() {
			t.Error("the counts are not partial while a leader is silent")
		}
		c.Heal()
		for range 100 {
			c.Advance(50 * time.Millisecond)
			partial()
		}
		c.Eventually("exact counts", func() error {
			if partial() {
				return fmt.Errorf("partial at %v", time.Now())
			}
			return nil
		})
	})
}

func expectMentions(t *testing.T, text string, want bool, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(text, part) != want {
			t.Errorf("the presence of %q is %t, want %t", part, !want, want)
		}
	}
}

func TestChecksRunOnlyForScrapes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.Advance(2 * health.CheckInterval)
		expectMentions(t, n.Scrape(), true, "quorate_l5_doctor_timestamp_seconds 0\n")
		c.Advance(time.Second)
		c.Submit(api.TaskSpec{Action: "a", Target: "b"})
		const warning = `quorate_l5_doctor_tasks{check="execution",fleet="default"} 1`
		for _, wait := range []time.Duration{time.Second, time.Second, 2 * health.CheckInterval} {
			c.Advance(wait)
			expectMentions(t, n.Scrape(), false, warning)
		}
		c.Advance(time.Second)
		expectMentions(t, n.Scrape(), true, warning)

		c.ExpectCode("", nodetest.Err(c.Admin.PauseTasks(t.Context(), api.Pause{Capability: "a:b"})))
		c.Advance(health.CheckInterval)
		expectMentions(t, n.Scrape(), true, "quorate_l5_oldest_waiting_seconds 0\n")
		c.Advance(time.Second)
		expectMentions(t, n.Scrape(), false, warning)
	})
}

func TestAFleetSeesOnlyItsOwnChecks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		for _, fleet := range []string{"default", "payroll"} {
			c.AwaitState(c.Submit(api.TaskSpec{FleetID: fleet, Action: "a", Target: fleet, Deadline: new(time.Now().Add(time.Second))}), "timed_out")
			c.Submit(api.TaskSpec{FleetID: fleet, Action: "a", Target: fleet})
			c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: fleet, Quota: api.FleetQuota{MaxWaitingTasks: 1}})))
			c.Token(api.NewToken{Name: fleet, FleetID: fleet, Roles: []string{api.RoleAgent}, TTLSeconds: 60})
		}
		token := c.Token(api.NewToken{Name: "team", FleetID: "default", Roles: []string{api.RoleViewer}})
		c.Advance(50 * time.Second)
		for _, n := range c.Nodes {
			n.Scrape()
			c.Advance(time.Second)
			scrape := httptest.NewRecorder() // the API refuses a fleet's token, but an embedding program can pass such a caller
			n.Metrics().ServeHTTP(scrape, httptest.NewRequestWithContext(api.WithCaller(t.Context(), api.Caller{Fleet: "default"}), "GET", "/metrics", nil))
			metrics := scrape.Body.String()
			_, report := n.Fetch("GET", "/v1/doctor", token, "")
			expectMentions(t, metrics+report, false, "payroll", `fleet=""`)
			for _, check := range []string{"execution", "dead letters", "waiting_quota", "token expiry"} {
				expectMentions(t, report, true, fmt.Sprintf(`%q,"status":"warn"`, check))
				expectMentions(t, n.Scrape(), true, fmt.Sprintf(`check=%q,fleet="payroll"`, check))
				expectMentions(t, metrics, true, fmt.Sprintf(`check=%q,fleet="default"`, check))
			}
		}
	})
}
