package board

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// dependencies lists tasks, and the commits of merged tasks that the cluster has deleted.
type dependencies struct{ tasks, commits []string }

// with returns d and one more dependency.
func (d dependencies) with(a Added) dependencies {
	if a.TaskID != "" && !slices.Contains(d.tasks, a.TaskID) {
		d.tasks = append(slices.Clip(d.tasks), a.TaskID)
	} else if a.Commit != "" {
		d.commits = append(slices.Clip(d.commits), a.Commit)
	}
	return d
}

// Input extends [backlog.Input], which must stay comparable.
type Input struct {
	backlog.Input
	// Requires lists the commits of dependencies whose tasks were already deleted when this one was added.
	Requires []string `json:"requires,omitempty"`
}

// submit creates the task of a new entry.
func (d dependencies) submit(ctx context.Context, c *client.Client, a *Added, key string, o *AddOptions) (api.SubmitVerdict, error) {
	input, err := json.Marshal(Input{Input: backlog.Input{Prompt: a.Prompt}, Requires: d.commits})
	if err != nil {
		return api.SubmitVerdict{}, err
	}
	spec := backlog.Spec(o.Backlog, a.Title, a.Prompt)
	spec.FleetID, spec.Input, spec.After, spec.IdempotencyKey = o.Fleet, input, d.tasks, key
	return c.Submit(ctx, spec)
}

// resolveAfter looks up the tasks of --after, and rejects those that would make the new tasks fail at once.
func (r *Record) resolveAfter(ctx context.Context, c *client.Client, after []string) (d dependencies, err error) {
	for _, id := range after {
		t, err := c.Task(ctx, id, 0)
		if Deleted(err) && r.repo != nil {
			if commit, _ := r.repo.Find(ctx, id, "", time.Time{}); commit != "" {
				d = d.with(Added{Commit: commit})
				continue
			}
		}
		if err != nil {
			return d, err
		}
		if s := backlog.ItemOf(&t).Status; s == backlog.Failed || s == backlog.Cancelled {
			return d, fmt.Errorf("--after %s: the task is %s, so no task can follow it; run `quorate task retry %[1]s` first", t.TaskID, t.State)
		}
		d = d.with(Added{TaskID: t.TaskID})
	}
	return d, nil
}
