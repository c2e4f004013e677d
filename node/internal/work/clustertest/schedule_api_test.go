//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestTaskKnowsItsScheduleAndTime(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 3, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ann, ctx := c.ClientIn("default", "ann", api.RoleSubmitter), t.Context()
		want := api.Schedule{Name: "export:a/b", Cron: "*/2 * * * * *", Zone: "Asia/Kolkata", Task: api.TaskSpec{Action: "a", Target: "b", Context: []byte(`{"x":1}`)}}
		created, err := ann.PutSchedule(ctx, want)
		c.ExpectCode("", err)
		s := await(c, want.Name, func(s api.Schedule) bool { return s.Counts.Skipped >= 2 })
		if len(s.Recent) != 2 || s.Recent[0].Reason != api.SkipOverlap || s.Recent[0].TaskID != s.Recent[1].TaskID || s.Counts.Fired != 1 {
			t.Fatalf("%+v", s.Recent)
		}
		task, at := c.Task(s.Recent[1].TaskID), s.Recent[1].At.Format(time.RFC3339)
		if context := `{"schedule":{"name":"export:a/b","at":"` + at + `"},"x":1}`; string(task.Context) != context || task.SubmittedBy != "ann" ||
			!strings.HasSuffix(at, "+05:30") || !created.NextAt.Equal(s.Recent[1].At) {
			t.Errorf("%s by %s, want %s at %v", task.Context, task.SubmittedBy, context, created.NextAt)
		}
		again := want.Task
		again.Context, again.IdempotencyKey = task.Context, task.IdempotencyKey
		if v, err := ann.Submit(ctx, again); err != nil || v.TaskID != task.TaskID {
			t.Errorf("the task's key finds %+v, %v", v, err)
		}

		_, err = ann.PauseSchedule(ctx, api.ScheduleRef{Name: want.Name})
		c.ExpectCode("", err)
		c.ExpectCode("", nodetest.Err(ann.Cancel(ctx, task.TaskID, "")))
		paused := await(c, want.Name, func(api.Schedule) bool { return true })
		c.Advance(10 * time.Second)
		want.Task.Context, want.Overlap = []byte(`{ "x": 1.0 }`), "skip"
		if same := putSchedule(c, want); !*same.Paused || same.Author != "ann" || !same.UpdatedAt.Equal(*paused.UpdatedAt) || same.NextAt != nil {
			t.Errorf("an identical request changed %+v to %+v", paused, same)
		}
		_, err = ann.ResumeSchedule(ctx, api.ScheduleRef{Name: want.Name})
		c.ExpectCode("", err)
		if s = await(c, want.Name, func(s api.Schedule) bool { return s.Counts.Fired == 2 }); s.Recent[1].Reason != api.SkipPaused || s.Recent[1].Count < 5 {
			t.Errorf("%+v", s.Recent)
		}
	})
}

func TestInvalidSchedules(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		const task = `"task":{"action":"a","target":"b"`
		for body, want := range map[string]string{
			`"cron":"0 0 30 2 *",` + task:                                 "never fires",
			`"cron":"61 * * * *",` + task:                                 "0-59",
			`"cron":"` + strings.Repeat("1,", 200) + `1 * * * *",` + task: "the limit is 256",
			`"cron":"@daily","zone":"Berlin",` + task:                     "not an IANA time zone",
			`"cron":"@daily","overlap":"queue",` + task:                   "skip or allow",
			`"cron":"@daily","missed":"first",` + task:                    "last, all or none",
			`"cron":"@daily",` + task + `,"idempotency_key":"k"`:          "idempotency_key",
			`"cron":"@daily",` + task + `,"context":[1]`:                  "JSON object",
			`"cron":"@daily",` + task + `,"context":{"schedule":null}`:    "JSON object",
			`"cron":"@daily",` + task + `,"priority":"soon"`:              "priority",
			`"cron":"@daily",` + task + `,"guarantee":"exactly_once"`:     "verify",
			`"cron":"@daily","fleet_id":"a",` + task + `,"fleet_id":"b"`:  "omit the task's fleet_id",
			`"cron":"@daily","task":{"action":"a"`:                        "target is required",

			`"cron":"@daily",` + task + `,"input":"` + strings.Repeat("x", 64<<10) + `"`: "payload_too_large",
		} {
			if status, response := c.Nodes[0].Fetch("PUT", "/v1/schedules/s", "", "{"+body+"}}"); status/100 != 4 || !strings.Contains(response, want) {
				t.Errorf("%.100s: %d %s, want %s", body, status, response, want)
			}
		}
		c.ExpectCode("invalid_schedule", nodetest.Err(c.Admin.PutSchedule(t.Context(), api.Schedule{Name: strings.Repeat("n", 129), Cron: "@daily", Task: tick})))
		if page, err := c.Admin.Schedules(t.Context(), api.ScheduleFilter{}); err != nil || len(page.Schedules) > 0 {
			t.Errorf("%+v, %v", page, err)
		}
	})
}

func TestSubmitterCannotOverrideAdmin(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ann, boss, ctx := c.ClientIn("web", "ann", api.RoleSubmitter), c.ClientIn("web", "boss", api.RoleAdmin), t.Context()
		ref := api.ScheduleRef{Name: "s"}
		put := func(cl *client.Client, cron string) error {
			return nodetest.Err(cl.PutSchedule(ctx, api.Schedule{Name: "s", Cron: cron, Task: tick}))
		}
		c.ExpectCode("", put(ann, "@daily"))
		c.ExpectCode("", nodetest.Err(boss.PauseSchedule(ctx, ref)))
		c.ExpectCode("", put(ann, "@hourly"))
		c.ExpectCode("schedule_protected", nodetest.Err(ann.ResumeSchedule(ctx, ref)))
		c.ExpectCode("schedule_protected", ann.RemoveSchedule(ctx, "", "s"))
		c.ExpectCode("", nodetest.Err(boss.ResumeSchedule(ctx, ref)))

		c.ExpectCode("", put(boss, "@weekly"))
		c.ExpectCode("", put(ann, "@weekly"))
		c.ExpectCode("schedule_protected", put(ann, "@daily"))
		c.ExpectCode("schedule_protected", nodetest.Err(ann.PauseSchedule(ctx, ref)))
		c.ExpectCode("schedule_protected", ann.RemoveSchedule(ctx, "", "s"))
		c.ExpectCode("invalid_schedule", nodetest.Err(ann.PutSchedule(ctx, api.Schedule{Name: "s", Cron: "@daily", Task: api.TaskSpec{FleetID: "pay", Action: "a", Target: "b"}})))
		c.ExpectCode("", boss.RemoveSchedule(ctx, "", "s"))
	})
}

func TestRejectedTasksAreReported(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		limit := func(f api.Fleet) {
			f.FleetID = "default"
			c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, f)))
		}
		doctor := func(want string) {
			t.Helper()
			if d, err := c.Admin.Doctor(ctx); err != nil || !strings.Contains(fmt.Sprintf("%+v", d), want) {
				t.Errorf("doctor lacks %q: %+v, %v", want, d, err)
			}
		}
		rejected := func(code string) func(api.Schedule) bool {
			return func(s api.Schedule) bool {
				return len(s.Recent) > 0 && s.Recent[0].Reason == code && strings.Contains(s.Warning, code)
			}
		}
		limit(api.Fleet{Quota: api.FleetQuota{MaxWaitingTasks: 1}})
		_, err := c.ClientIn("", "shared", api.RoleAgent).PutSchedule(ctx, api.Schedule{Name: "s", Cron: "@every 3s", Task: tick, Overlap: "allow"})
		c.ExpectCode("", err)
		await(c, "s", rejected("quota_exceeded"))
		doctor("s in fleet default: its last task was rejected: quota_exceeded")
		limit(api.Fleet{Closed: true})
		await(c, "s", rejected("fleet_closed"))
		limit(api.Fleet{})
		awaitMore(c, "s")
		doctor("none with a rejected last task")
		if _, records := c.Nodes[0].Fetch("GET", "/v1/audit?limit=1000", c.AdminToken, ""); !strings.Contains(records, "s: rejected ") {
			t.Errorf("the audit log has no rejection: %s", records)
		}
		if metrics := c.Nodes[0].Scrape(); strings.Contains(metrics, `{outcome="rejected"} 0`) || !strings.Contains(metrics, "quorate_l5_schedules 1") {
			t.Error("the metrics miss the schedule or its rejections")
		}
	})
}

// Schedules that are due together share commits, and a rate quota delays their tasks instead of rejecting them.
func TestManySchedulesAtOnce(t *testing.T) {
	const count = 600
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "default", Quota: api.FleetQuota{SubmitsPerSecond: 200}})))
		at := time.Now().Add(10 * time.Second).UTC()
		for i := range count {
			putSchedule(c, api.Schedule{Name: fmt.Sprint("s", i), Cron: at.Format("5 4 15 * * *"), Task: tick})
		}
		c.Advance(20 * time.Second)
		fired := map[string]int64{}
		for f := (api.ScheduleFilter{Limit: 250}); ; {
			page, err := c.Admin.Schedules(t.Context(), f)
			c.ExpectCode("", err)
			for _, s := range page.Schedules {
				if fired[s.Name] += s.Counts.Fired; fired[s.Name] != 1 {
					t.Fatalf("%+v", s)
				}
			}
			if f.Cursor = page.NextCursor; f.Cursor == "" {
				break
			}
		}
		if len(fired) != count {
			t.Errorf("listed %d schedules", len(fired))
		}
	})
}
