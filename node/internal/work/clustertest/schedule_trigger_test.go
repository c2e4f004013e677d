//go:build integration

package clustertest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func trigger(c *nodetest.Cluster, at *time.Time) api.SubmitVerdict {
	c.T().Helper()
	v, err := c.Admin.TriggerSchedule(c.T().Context(), api.ScheduleTrigger{Name: "s", Time: at})
	c.ExpectCode("", err)
	return v
}

// scheduleWarnings returns the text of doctor's warnings about schedules.
func scheduleWarnings(c *nodetest.Cluster) (text string) {
	c.T().Helper()
	report, err := c.Admin.Doctor(c.T().Context())
	c.ExpectCode("", err)
	for _, check := range report.Checks {
		if check.Name == "schedules" && check.Status != "ok" {
			text += check.Detail + "\n" + check.Hint + "\n"
		}
	}
	return text
}

func expectSkipped(c *nodetest.Cluster, when string, want ...time.Time) {
	c.T().Helper()
	var got []time.Time
	if s := await(c, "s", func(api.Schedule) bool { return true }); s.SkippedByRestore != nil {
		got = s.SkippedByRestore.Times
	}
	if !slices.EqualFunc(got, want, time.Time.Equal) {
		c.T().Errorf("%s: the schedule lists %v, want %v", when, got, want)
	}
	switch warning := scheduleWarnings(c); {
	case len(want) == 0 && warning != "":
		c.T().Errorf("%s: doctor warns %q, want no warning", when, warning)
	case len(want) > 0 && !strings.Contains(warning, want[0].Format(time.RFC3339)):
		c.T().Errorf("%s: doctor warns %q, want the time %v", when, warning, want[0])
	case len(want) > 0 && !strings.Contains(warning, "quorate schedule trigger s --fleet default --time TIME"):
		c.T().Errorf("%s: doctor warns %q, want the command that runs a time", when, warning)
	}
}

func TestSkippedTimesAreReportedUntilTriggeredOrDismissed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		settings := api.Schedule{Name: "s", Cron: "@every 10s", Task: tick, Overlap: "allow", Missed: "all"}
		lost := putSchedule(c, settings).Upcoming[:4]
		putSchedule(c, api.Schedule{Name: "paused", Cron: "@every 10s", Task: tick, Paused: new(true)})
		backup := c.Backup()
		c.Advance(time.Until(lost[3]) + time.Second)
		c.Restore(node.RestoreConfig{Backup: backup})
		c.Advance(time.Second)
		expectSkipped(c, "after the restore", lost...)

		settings.Cron = "@every 1s"
		putSchedule(c, settings)
		c.Advance((api.MaxRecentFirings + 2) * time.Second)
		expectSkipped(c, "after a new expression and many runs", lost...)

		first := trigger(c, &lost[1])
		if again := trigger(c, &lost[1]); first.Replayed || !again.Replayed || again.TaskID != first.TaskID {
			t.Errorf("two triggers returned %+v and %+v, want one task", first, again)
		}
		expectSkipped(c, "after a trigger of the second time", lost[0], lost[2], lost[3])
		trigger(c, &lost[0])
		c.RestartAll()
		expectSkipped(c, "after a trigger of the first time", lost[2:]...)
		c.ExpectCode("", nodetest.Err(c.Admin.DismissScheduleTimes(t.Context(), api.ScheduleRef{Name: "s"})))
		expectSkipped(c, "after the dismissal")
		if v := trigger(c, &lost[3]); v.Replayed {
			t.Errorf("a dismissed time returned %+v, want a new task", v)
		}
	})
}

func TestTriggerLeavesTheRegularRunsAlone(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ann, ctx := c.ClientIn("default", "ann", api.RoleSubmitter), t.Context()
		s, err := ann.PutSchedule(ctx, api.Schedule{Name: "s", Cron: "* * * * * *", Zone: "Asia/Kolkata", Task: tick})
		c.ExpectCode("", err)
		extra := trigger(c, nil)
		first := await(c, "s", func(s api.Schedule) bool { return s.Counts.Fired == 1 }).Recent[0]
		if first.TaskID == extra.TaskID || !first.At.Equal(*s.NextAt) {
			t.Errorf("the first regular run is %+v, want a task for %v other than %s", first, s.NextAt, extra.TaskID)
		}
		for name, at := range map[string]time.Time{"future": time.Now().Add(time.Hour).Truncate(time.Second), "fraction": first.At.Add(-time.Millisecond), "zero": {}} {
			if _, err := ann.TriggerSchedule(ctx, api.ScheduleTrigger{Name: "s", Time: &at}); nodetest.Code(err) != "invalid_schedule" {
				t.Errorf("%s time: %v, want invalid_schedule", name, err)
			}
		}
		_, err = ann.PutSchedule(ctx, api.Schedule{Name: "s", Cron: s.Cron, Zone: s.Zone, Task: tick, Overlap: "allow"})
		c.ExpectCode("", err)
		for _, when := range []string{"in the recent firings", "known only by its key"} {
			if v := trigger(c, new(first.At.UTC())); v.TaskID != first.TaskID || !v.Replayed {
				t.Errorf("a time that is %s returned %+v, want the task %s", when, v, first.TaskID)
			}
			c.Advance((api.MaxRecentFirings + 2) * time.Second)
		}
	})
}

func TestTriggerNeedsTheRightToChangeTheSchedule(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		ann, bob := c.ClientIn("default", "ann", api.RoleSubmitter), c.ClientIn("default", "bob", api.RoleSubmitter)
		c.ExpectCode("", nodetest.Err(ann.PutSchedule(ctx, api.Schedule{Name: "s", Cron: "@yearly", Task: tick, Paused: new(true)})))
		putSchedule(c, api.Schedule{Name: "of-admin", Cron: "@yearly", Task: tick})
		own := api.ScheduleTrigger{Name: "s", FleetID: "default"}

		v, err := bob.TriggerSchedule(ctx, own)
		c.ExpectCode("", err)
		if by := c.Task(v.TaskID).SubmittedBy; by != "bob" {
			t.Errorf("the submitter is %q, want bob", by)
		}
		c.ExpectCode("invalid_schedule", nodetest.Err(bob.TriggerSchedule(ctx, api.ScheduleTrigger{Name: "s", Time: new(time.Unix(86400, 0))})))
		c.ExpectCode("schedule_protected", nodetest.Err(ann.TriggerSchedule(ctx, api.ScheduleTrigger{Name: "of-admin"})))
		for name, err := range map[string]error{
			"a viewer":              nodetest.Err(c.ClientIn("default", "vic", api.RoleViewer).TriggerSchedule(ctx, own)),
			"another fleet's token": nodetest.Err(c.ClientIn("other", "oli", api.RoleSubmitter).TriggerSchedule(ctx, own)),
		} {
			if err == nil {
				t.Errorf("%s triggered the schedule, want an error", name)
			}
		}
		c.ExpectCode("", nodetest.Err(c.Admin.PauseSchedule(ctx, api.ScheduleRef{Name: "s"})))
		c.ExpectCode("schedule_protected", nodetest.Err(ann.TriggerSchedule(ctx, own)))
	})
}

func TestSkippedTimesListTheRunThatIsStillUnfinished(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		lost := putSchedule(c, api.Schedule{Name: "s", Cron: "@every 10s", Task: tick}).Upcoming[:4]
		backup := c.Backup()
		c.Advance(time.Until(lost[3]) + time.Second)
		c.Restore(node.RestoreConfig{Backup: backup})
		c.Advance(20 * time.Second) // a regular run is unfinished too
		first := trigger(c, &lost[0]).TaskID
		got := must(c.Admin.ScheduleTimes(t.Context(), api.ScheduleRange{Name: "s", Skipped: true, To: lost[2]}))(t)
		if !slices.EqualFunc(got.Times, lost[1:3], time.Time.Equal) || !slices.Equal(got.Unfinished, []string{first}) {
			t.Errorf("the skipped times are %+v, want %v and the task %s", got, lost[1:3], first)
		}
	})
}

func TestRangeOfTimesIsLimited(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		putSchedule(c, api.Schedule{Name: "s", Cron: "* * * * * *", Task: tick, Paused: new(true)})
		r := api.ScheduleRange{Name: "s", From: time.Now().Truncate(time.Second).Add(-24 * time.Hour)}
		r.To = r.From.Add((api.MaxScheduleTimes - 1) * time.Second)
		expect(t, "times at the limit", len(must(c.Admin.ScheduleTimes(t.Context(), r))(t).Times), api.MaxScheduleTimes)
		r.To = r.To.Add(time.Second)
		c.ExpectCode("invalid_schedule", nodetest.Err(c.Admin.ScheduleTimes(t.Context(), r)))
	})
}
