package workload

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	poolSchedule = "schedule" // also the schedule's name
	countFiring  = "scheduled times"
)

// startSchedule creates a schedule that fires every second, with a worker for its tasks. When the workload drains,
// it pauses the schedule and checks the tasks.
func (w *Workload) startSchedule(ctx context.Context) error {
	_, err := w.submitter.PutSchedule(ctx, api.Schedule{Name: poolSchedule, Cron: "* * * * * *", Zone: "Europe/Berlin", Overlap: api.OverlapAllow,
		Task: api.TaskSpec{Action: action, Target: poolSchedule, LeaseSeconds: effectLease.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(100)}}})
	if err != nil {
		return fmt.Errorf("create schedule: %w", err)
	}
	w.startHandler(poolSchedule, poolSchedule, func(context.Context, *client.Task) (any, error) { return nil, nil })
	w.tasks.run(func(ctx context.Context) {
		for !w.draining.Load() {
			if !Sleep(ctx, pollInterval) {
				return
			}
		}
		if _, err := w.submitter.PauseSchedule(ctx, api.ScheduleRef{Name: poolSchedule}); !w.failed(ctx, "pause the schedule", err) {
			w.checkSchedule(ctx)
		}
	})
	return nil
}

// checkSchedule requires one task for each time that the schedule counts as fired.
func (w *Workload) checkSchedule(ctx context.Context) {
	var tasks []api.Task
	err := Await(ctx, w.cfg.Drain/2, func(ctx context.Context) error { // a time from before the pause may still fire
		s, err := w.submitter.Schedule(ctx, "", poolSchedule)
		if err != nil || s.Counts == nil {
			return fmt.Errorf("read the schedule: %v %s", err, s.Warning)
		}
		tasks, err = w.listTasks(ctx, api.TaskFilter{Target: poolSchedule})
		if err != nil {
			return err
		}
		if int64(len(tasks)) != s.Counts.Fired || s.Counts.Rejected > 0 {
			return fmt.Errorf("the schedule has %d tasks, but its counts are %+v", len(tasks), *s.Counts)
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		w.log.Report(oracle.RuleSchedule, "%v", err)
	}
	fired := map[int64]string{}
	for _, t := range tasks {
		var about struct{ Schedule api.ScheduledTime }
		if err := json.Unmarshal(t.Context, &about); err != nil || about.Schedule.Name != poolSchedule {
			w.log.Report(oracle.RuleSchedule, "task %s does not name its schedule: %s", t.TaskID, t.Context)
		} else if first := fired[about.Schedule.At.Unix()]; first != "" {
			w.log.Report(oracle.RuleSchedule, "the time %v created the tasks %s and %s", about.Schedule.At, first, t.TaskID)
		}
		fired[about.Schedule.At.Unix()] = t.TaskID
		w.log.Count(countFiring)
	}
}
