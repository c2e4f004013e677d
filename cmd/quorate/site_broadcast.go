package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

// summaryTimeout limits the last reading of the tasks, after the wait for them was interrupted.
const summaryTimeout = 5 * time.Second

// notSubmitted is the state in a summary of a site whose task the hub did not accept.
const notSubmitted = "not_submitted"

// broadcastSummary is the output of "submit --sites".
type broadcastSummary struct {
	Sites  []siteOutcome  `json:"sites"`
	States map[string]int `json:"states"`
}

type siteOutcome struct {
	Site   string          `json:"site"`
	TaskID string          `json:"task_id,omitempty"`
	State  string          `json:"state"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  string          `json:"error,omitempty"`
}

// broadcast submits a task to each selected site. Keys are per fleet, so all the tasks can have the same one.
func (c *submitCmd) broadcast(ctx context.Context, con console, cl *client.Client, spec api.TaskSpec) error {
	sites, err := matchingSites(ctx, cl, withoutEmpty(c.Sites))
	if err != nil {
		return err
	}
	var summary broadcastSummary
	failure := summary.submit(ctx, cl, sites, spec)
	if c.Wait {
		if absent := slices.DeleteFunc(sites, isOnline); len(absent) > 0 {
			say(con.err, "sites that are not online: %d, such as %s; Ctrl-C prints the results so far, and keeps the tasks\n", len(absent), absent[0].Name)
		}
		done := explainWait(ctx, "the results of the sites")
		failure = cmp.Or(failure, summary.read(ctx, cl.Wait))
		done()
	}
	if interrupted := ctx.Err() != nil; interrupted || !c.Wait {
		failure = cmp.Or(failure, summary.readNow(ctx, cl))
	}
	summary.States = map[string]int{}
	for _, o := range summary.Sites {
		summary.States[o.State]++
	}
	if err := cmp.Or(summary.print(con, c.JSON), failure); err != nil {
		return err
	}
	if left := len(summary.Sites) - summary.States["completed"]; c.Wait && left > 0 {
		return api.Errorf(http.StatusConflict, 5, "not_completed", api.RetryNo, "the task did not complete at %d of %d sites", left, len(summary.Sites)).
			WithHint("correct the cause, and run quorate task retry with the IDs of those tasks")
	}
	return nil
}

// matchingSites returns the sites that match a pattern. Each pattern must match a site.
func matchingSites(ctx context.Context, cl *client.Client, patterns []string) ([]api.Site, error) {
	if len(patterns) == 0 {
		return nil, usageError{errors.New("--sites is empty; give a site's name, or a pattern such as 'shop-*'")}
	}
	list, err := cl.Sites(ctx)
	if err != nil {
		return nil, err
	}
	selected := map[string]bool{}
	for _, pattern := range patterns {
		found := false
		for _, s := range list.Sites {
			if matches, _ := path.Match(pattern, s.Name); matches { // a malformed pattern matches nothing
				selected[s.Name] = true
				found = true
			}
		}
		if !found {
			return nil, errNoSuchSite(pattern)
		}
	}
	return slices.DeleteFunc(list.Sites, func(s api.Site) bool { return !selected[s.Name] }), nil
}

// submit returns the first error. One site's rejection does not stop the others.
func (b *broadcastSummary) submit(ctx context.Context, cl *client.Client, sites []api.Site, spec api.TaskSpec) (first error) {
	const batchBytes = 1 << 20
	size := min(max(batchBytes/(1+len(spec.Input)+len(spec.Context)+len(spec.Description)), 1), api.MaxBatch)
	for batch := range slices.Chunk(sites, size) {
		specs := slices.Repeat([]api.TaskSpec{spec}, len(batch))
		for i := range specs {
			specs[i].FleetID = batch[i].Name
		}
		verdicts, err := cl.SubmitBatch(ctx, specs)
		for i, site := range batch {
			o := siteOutcome{Site: site.Name}
			switch {
			case err != nil: // the hub may have the task
				o.State, o.Error = "unconfirmed", err.Error()
				first = cmp.Or(first, err)
			case verdicts[i].Error != nil:
				o.State, o.Error = notSubmitted, verdicts[i].Error.Detail
				first = cmp.Or(first, error(verdicts[i].Error))
			default:
				o.TaskID, o.State = verdicts[i].TaskID, verdicts[i].State
			}
			b.Sites = append(b.Sites, o)
		}
	}
	return first
}

// readNow updates the outcomes without waiting, even if ctx has ended.
func (b *broadcastSummary) readNow(ctx context.Context, cl *client.Client) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), summaryTimeout)
		defer cancel()
	}
	return b.read(ctx, func(ctx context.Context, id string) (api.Task, error) { return cl.Task(ctx, id, 0) })
}

// read updates the outcomes with get. It stops at the first error, unless a task has been deleted.
func (b *broadcastSummary) read(ctx context.Context, get func(context.Context, string) (api.Task, error)) error {
	for i := range b.Sites {
		o := &b.Sites[i]
		if o.TaskID == "" {
			continue
		}
		t, err := get(ctx, o.TaskID)
		if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusNotFound {
			o.State = cmp.Or(e.State, "deleted") // a tombstone keeps the outcome
			o.Error = e.Detail
			continue
		}
		if err != nil {
			return err
		}
		o.State, o.Result = t.State, t.Result
		if t.State != "completed" {
			o.Error = t.LastError
		}
	}
	return nil
}

func (b *broadcastSummary) print(con console, inJSON bool) error {
	if inJSON {
		return printJSON(con.out, b)
	}
	err := printList(con.out, "SITE TASK STATE RESULT", b.Sites, func(o siteOutcome) []string {
		return []string{o.Site, dash(o.TaskID), o.State, dash(short(cmp.Or(text.Shown(api.ErrorCause(o.Error)), unindent(o.Result)), 80))}
	})
	var counts []string
	for _, state := range slices.Sorted(maps.Keys(b.States)) {
		counts = append(counts, fmt.Sprint(b.States[state], " ", state))
	}
	return cmp.Or(err, say(con.out, "total %d: %s\n", len(b.Sites), strings.Join(counts, ", ")))
}
