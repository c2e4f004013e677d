//go:build integration

package clustertest_test

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// drill is a cluster with work and destinations of every kind.
type drill struct {
	*nodetest.Cluster
	t              *testing.T
	hooks, pushes  *nodetest.Receiver
	remote         *mockA2AAgent
	ready, overdue string // task IDs
}

func (d *drill) ok(_ any, err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func newDrill(t *testing.T, c *nodetest.Cluster) *drill {
	ctx := t.Context()
	d := &drill{Cluster: c, t: t, hooks: c.NewReceiver(), pushes: c.NewReceiver(), remote: newMockA2AAgent(c)}
	for _, h := range []*nodetest.Host{d.hooks.Host, d.pushes.Host, d.remote.host} {
		d.ok(c.Admin.AllowHost(ctx, h.IP()))
	}
	d.ok(c.Admin.PutWebhook(ctx, api.NewWebhook{Name: "all", URL: d.hooks.URL}))
	d.ok(c.Nodes[0].AddRemoteAgent(ctx, api.NewRemoteAgent{URL: d.remote.URL, AgentID: "remote", Token: "hers", Can: []string{"remote:work"}}))
	d.ok(c.Admin.PutCredential(ctx, api.NewCredential{Name: "api", Origin: d.hooks.URL, Header: "X-Key: @-", Secret: "secret", Allow: []string{"POST /a"}}))
	d.ok(c.Admin.PutSchedule(ctx, api.Schedule{Name: "often", Cron: "* * * * *", Overlap: api.OverlapAllow, Task: api.TaskSpec{Action: "remote", Target: "work"}}))
	d.ready = c.Submit(api.TaskSpec{FleetID: "pay", Action: "do", Target: "it"})
	d.overdue = c.Submit(api.TaskSpec{Action: "never", Target: "runs", Deadline: new(time.Now().Add(30 * time.Second))})
	d.pushes.Down.Store(true) // so that the backup has a pending notification
	d.ok(c.Nodes[0].SetPush(ctx, api.Push{TaskID: d.overdue, URL: d.pushes.URL}))
	return d
}

// activity counts the signs of work, by kind.
func (d *drill) activity() map[string]int {
	page, err := d.Admin.Tasks(d.t.Context(), api.TaskFilter{})
	d.ok(page, err)
	counts := map[string]int{"webhooks": len(d.hooks.Deliveries()), "pushes": len(d.pushes.Deliveries()), "tasks": len(page.Tasks), "timeouts": 0}
	if d.Task(d.overdue).State == "timed_out" {
		counts["timeouts"]++
	}
	d.remote.mu.Lock()
	defer d.remote.mu.Unlock()
	counts["remote tasks"] = len(d.remote.tasks)
	return counts
}

// checkRequestsAreHeld makes the requests that would start work or call out, and those that explain the pause.
func (d *drill) checkRequestsAreHeld() {
	ctx, n := d.t.Context(), d.Nodes[0]
	d.Register("worker", "do:it")
	if got, err := n.Lease(ctx, api.LeaseRequest{AgentID: "worker", WaitSeconds: 1}); err != nil || len(got.Tasks) > 0 {
		d.t.Errorf("lease: got %+v, %v; want no task", got, err)
	}
	d.ExpectCode("paused", nodetest.Err(n.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: d.remote.URL})))
	_, proxied := n.Fetch(http.MethodPost, "/v1/proxy/api/a", d.Token(api.NewToken{Name: "worker", Roles: []string{api.RoleAgent}}), "{}")
	status, err := d.Admin.Cluster(ctx)
	if err != nil || len(status.Pauses) != 1 {
		d.t.Fatalf("status: got %+v, %v; want one pause", status.Pauses, err)
	}
	for name, text := range map[string]string{"proxy": proxied, "status": status.Pauses[0].Describe(), "webhook test": fmt.Sprint(n.TestWebhook(ctx, "all")),
		"doctor": fmt.Sprint(d.Admin.Doctor(ctx)), "why": fmt.Sprint(d.Admin.Why(ctx, d.ready))} {
		if !strings.Contains(text, "the cluster is paused") {
			d.t.Errorf("%s does not name the pause: %s", name, text)
		}
	}
	d.ExpectCode("bad_parameter", nodetest.Err(d.ClientIn("pay", "ann", api.RoleAdmin).ResumeTasks(ctx, api.Pause{Cluster: true})))
}

func TestPausedRestoreHoldsEverythingUntilResume(t *testing.T) {
	var backupDir, collector string
	options := nodetest.Options{Shards: 4, Secure: true, Config: func(c *node.Config) {
		c.BackupDir = backupDir
		c.OTLPEndpoint = collector
	}}
	dir := t.TempDir()
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.Advance(time.Until(time.Now().Truncate(time.Minute).Add(61 * time.Second))) // the schedule must not fire before the restore
		d := newDrill(t, c)
		backup := c.Backup()
		var exports atomic.Int32
		collector, _ = c.Mock(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { exports.Add(1) }))
		c.Advance(2 * time.Second) // the original delivers its events
		before := d.activity()
		backupDir = dir
		c.Restore(node.RestoreConfig{Backup: backup, Paused: true})
		d.pushes.Down.Store(false)
		d.checkRequestsAreHeld()
		d.ok(c.Admin.Cancel(t.Context(), c.Submit(api.TaskSpec{Action: "remote", Target: "work"}), "ends a span"))
		before["tasks"]++
		c.Advance(time.Minute)
		c.RestartAll()
		d.checkRequestsAreHeld()
		if got := d.activity(); !maps.Equal(got, before) {
			t.Errorf("while paused: got %v, want %v", got, before)
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 || exports.Load() > 0 {
			t.Errorf("while paused: backups %v and %d span exports, want none", files, exports.Load())
		}

		d.ok(c.Admin.ResumeTasks(t.Context(), api.Pause{Cluster: true}))
		if l := c.Lease("worker"); l.TaskID != d.ready {
			t.Errorf("leased %s, want %s", l.TaskID, d.ready)
		}
		c.Advance(time.Minute)
		for kind, count := range d.activity() {
			if count <= before[kind] {
				t.Errorf("no more %s after the resume", kind)
			}
		}
		if files, _ := os.ReadDir(dir); len(files) == 0 || exports.Load() == 0 {
			t.Errorf("after the resume: backups %v and %d span exports, want both", files, exports.Load())
		}
		c.VerifyLedgers()
	})
}

func TestPausedRestoreDeletesAndPollsNothing(t *testing.T) {
	var polls atomic.Int64
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			polls.Add(1)
		}
		fmt.Fprint(w, `{"id":"r","status":"queued"}`)
	}, func(t *testing.T, m metered) {
		ctx := t.Context()
		d := drill{Cluster: m.Cluster, t: t}
		m.limit(5, "m=3/15")
		m.post("/v1/responses", `{"model":"m","background":true}`)
		m.Advance(5 * time.Second) // the node stores its charges in batches
		d.ok(m.Admin.Cancel(ctx, m.Submit(api.TaskSpec{Action: "never", Target: "runs"}), ""))
		d.ok(m.Admin.SetRetention(ctx, api.Retention{FleetID: "*", TasksMillis: 60_000, KeysMillis: 60_000}))
		d.ok(m.Admin.SetRecordRetention(ctx, api.RecordRetention{FleetID: "*", RecordsMillis: 60_000}))
		m.Restore(node.RestoreConfig{Backup: m.Backup(), Paused: true})
		polls.Store(0)
		expectActivity := func(want bool) {
			t.Helper()
			m.Advance(3 * time.Minute)
			page, err := m.Admin.Tasks(ctx, api.TaskFilter{})
			d.ok(page, err)
			archive, err := m.Admin.Archived(ctx)
			d.ok(archive, err)
			for kind, got := range map[string]bool{"retention": len(page.Tasks) == 0, "archiving": len(archive.Archived) > 0, "polling": polls.Load() > 0} {
				if got != want {
					t.Errorf("%s has run: got %t, want %t", kind, got, want)
				}
			}
		}
		expectActivity(false)
		d.ok(m.Admin.ResumeTasks(ctx, api.Pause{Cluster: true}))
		expectActivity(true)
	})
}
