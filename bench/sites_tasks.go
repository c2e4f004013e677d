package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// startSiteWorker starts the agent that runs the hub's tasks at a site.
func (b *siteBench) startSiteWorker(ctx context.Context, s *site) error {
	m := api.Manifest{AgentID: "clerk"}
	for _, action := range []string{downAction, effectAction} {
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: "*"})
	}
	return b.startWorker(ctx, s.client, m)
}

// startWorker registers an agent that completes tasks in batches until the part ends.
func (b *siteBench) startWorker(ctx context.Context, c *qclient.Client, m api.Manifest) error {
	if _, err := c.Register(ctx, m); err != nil {
		return err
	}
	b.running.Go(func() {
		for ctx.Err() == nil {
			if err := b.workBatch(ctx, c, m.AgentID); err != nil {
				b.fail(fmt.Errorf("agent %s: %w", m.AgentID, err))
			}
		}
	})
	return nil
}

func (b *siteBench) workBatch(ctx context.Context, c *qclient.Client, agent string) error {
	got, err := c.Lease(ctx, api.LeaseRequest{AgentID: agent, Max: siteBatch, WaitSeconds: 25})
	if err != nil || len(got.Tasks) == 0 {
		return err
	}
	list := make([]api.Settlement, len(got.Tasks))
	b.mu.Lock()
	for i, t := range got.Tasks {
		b.runs[t.IdempotencyKey]++
		list[i] = api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: api.VerdictComplete, Result: result}
	}
	b.mu.Unlock()
	verdicts, err := c.Settle(ctx, agent, list)
	for _, v := range verdicts {
		if v.Error != nil {
			return v.Error
		}
	}
	return err
}

// tasksRun returns the number of distinct tasks that the workers have run.
func (b *siteBench) tasksRun() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.runs)
}

func (b *siteBench) hasRun(key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.runs[key] > 0
}

// checkRuns returns an error if a task ran more than once.
func (b *siteBench) checkRuns() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, runs := range b.runs {
		if runs > 1 {
			return fmt.Errorf("the task with the key %s ran %d times", key, runs)
		}
	}
	return nil
}

func (s *site) input() []byte {
	if s.readings > 1 {
		return harness.Readings(s.readings)
	}
	return harness.RandomJSON(cmp.Or(s.payloadBytes, harness.SitePayloadBytes))
}

// spec returns the site's i-th task with an action.
func (s *site) spec(action string, i int) api.TaskSpec {
	spec := api.TaskSpec{Action: action, Target: siteTarget, IdempotencyKey: fmt.Sprint(s.file.Site, "-", action, "-", i),
		Input: s.input()}
	if action != upAction {
		spec.FleetID = s.file.Site
	}
	if action == effectAction {
		spec.Guarantee = "exactly_once"
		spec.Verify = json.RawMessage(`{"action":"` + effectAction + `.verify"}`)
	}
	return spec
}

// cross submits the site's i-th task with an action at its origin, and waits for its result there.
func (b *siteBench) cross(ctx context.Context, s *site, action string, i int) error {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	origin := b.admin
	if action == upAction {
		origin = s.client
	}
	spec := s.spec(action, i)
	v, err := origin.Submit(ctx, spec)
	if err != nil {
		return fmt.Errorf("submit %s: %w", spec.IdempotencyKey, err)
	}
	t, err := origin.Wait(ctx, v.TaskID)
	if err != nil {
		return fmt.Errorf("wait for %s: %w", spec.IdempotencyKey, err)
	}
	return checkCompleted(&t)
}

func checkCompleted(t *api.Task) error {
	hasResult := t.Pruned || t.Evicted || bytes.Equal(t.Result, result)
	if t.State != "completed" || !hasResult {
		return fmt.Errorf("task %s is %s with the result %q and the error %q; want it completed with %s", t.TaskID, t.State, t.Result, t.LastError, result)
	}
	return nil
}

// submitUploads submits the site's first n uploads.
func (s *site) submitUploads(ctx context.Context, n int) error {
	return s.submitUploadRange(ctx, 0, n)
}

// submitUploadRange submits the uploads whose numbers are at least start, and less than end.
func (s *site) submitUploadRange(ctx context.Context, start, end int) error {
	const inFlight = 4
	return harness.ForEach(ctx, inFlight, (end-start+siteBatch-1)/siteBatch, func(ctx context.Context, batch int) error {
		ctx, cancel := context.WithTimeout(ctx, siteTimeout)
		defer cancel()
		first := start + batch*siteBatch
		specs := make([]api.TaskSpec, min(siteBatch, end-first))
		for i := range specs {
			specs[i] = s.spec(upAction, first+i)
		}
		verdicts, err := s.client.SubmitBatch(ctx, specs)
		for _, v := range verdicts {
			if v.Error != nil {
				err = v.Error
			}
		}
		if err != nil {
			return fmt.Errorf("submit uploads from number %d: %w", first, err)
		}
		return nil
	})
}

// awaitRuns waits until n tasks have run.
func (b *siteBench) awaitRuns(ctx context.Context, n int) error {
	for done, progressAt := 0, time.Now(); done < n; {
		if !harness.Sleep(ctx, 20*time.Millisecond) {
			return ctx.Err()
		}
		if now := b.tasksRun(); now > done {
			done = now
			progressAt = time.Now()
		}
		if time.Since(progressAt) > siteTimeout {
			return fmt.Errorf("%d of %d uploads ran, and then none for %v", done, n, siteTimeout)
		}
	}
	return nil
}

// awaitUploads waits until the first n tasks have run, and no upload is open at the site. It queries the site only
// at the end, because a search costs the site CPU time.
func (b *siteBench) awaitUploads(ctx context.Context, s *site, n int) error {
	if err := b.awaitRuns(ctx, n); err != nil {
		return err
	}
	open := api.TaskFilter{States: []string{"submitted", "ready", "assigned", "running", "unknown"}, Limit: 1}
	return harness.Retry(ctx, siteTimeout, func() error {
		return s.eachUpload(ctx, open, func(t *api.Task) error { return fmt.Errorf("upload %s is still %s", t.TaskID, t.State) })
	})
}

// checkUploads checks that every upload at the site is completed, and returns their number.
func (s *site) checkUploads(ctx context.Context) (n int, err error) {
	err = s.eachUpload(ctx, api.TaskFilter{Limit: api.MaxPage}, func(t *api.Task) error {
		n++
		return checkCompleted(t)
	})
	return n, err
}

func (s *site) eachUpload(ctx context.Context, filter api.TaskFilter, visit func(*api.Task) error) error {
	filter.Action = upAction
	for {
		page, err := s.client.Tasks(ctx, filter)
		if err != nil {
			return err
		}
		for i := range page.Tasks {
			if err := visit(&page.Tasks[i]); err != nil {
				return err
			}
		}
		if page.NextCursor == "" {
			return nil
		}
		filter.Cursor = page.NextCursor
	}
}
