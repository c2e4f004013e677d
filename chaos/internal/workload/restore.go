package workload

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
)

const restoredTasks = 12

// AcrossRestore approves some exactly_once tasks, calls backup, lets the tasks run and then calls restore.
// The restored cluster must finish those tasks again, along with new ones, while a webhook records event
// IDs. The same holds for [workflows], which progress whenever backup calls advance. Call AcrossRestore after Stop.
func (w *Workload) AcrossRestore(ctx context.Context, backup func(ctx context.Context, advance func()) error, restore func(context.Context) error) error {
	if _, err := w.admin.PutWebhook(ctx, api.NewWebhook{Name: "chaos", URL: w.targetURL + "/events", Target: poolRestore}); err != nil {
		return fmt.Errorf("add webhook: %w", err)
	}
	workers := newGroup(ctx)
	defer workers.stop()
	advance, complete := func() {}, func(bool) error { return nil }
	if w.hasSteps {
		f, err := w.newWorkflows(workers)
		if err != nil {
			return fmt.Errorf("start workflows: %w", err)
		}
		advance, complete = f.advance, f.complete
	}
	open := w.submitMany(ctx, poolRestore, modePrompt, restoredTasks)
	if err := backup(ctx, advance); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	if err := w.completeEffects(ctx, open); err != nil {
		return err
	}
	if err := complete(false); err != nil {
		return err
	}
	if err := restore(ctx); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	for _, t := range open {
		w.log.Task(t.key, func(t *oracle.Task) { t.Restored, t.State = time.Now(), "" })
		w.log.Count(countRestored)
	}
	if err := w.completeEffects(ctx, append(open, w.submitMany(ctx, poolRestore, modePrompt, restoredTasks)...)); err != nil {
		return err
	}
	return complete(true)
}

// completeEffects runs workers until the tasks have finished and their webhook events have arrived.
func (w *Workload) completeEffects(ctx context.Context, tasks []task) error {
	workers := newGroup(ctx)
	defer workers.stop()
	for _, pool := range []string{poolRestore, poolVerify} {
		w.startStream(workers, pool, pool, w.cfg.Client(clientHost))
	}
	wait, cancel := context.WithTimeout(ctx, effectLease+w.cfg.Drain)
	defer cancel()
	w.finishAll(wait, tasks)
	return Await(ctx, w.cfg.Drain, func(context.Context) (err error) {
		w.log.With(func() {
			for _, t := range tasks {
				if !slices.ContainsFunc(w.log.Events, func(e oracle.Event) bool { return strings.HasPrefix(e.Content, t.id+" completed") }) {
					err = fmt.Errorf("the webhook received no completion of %s", t.key)
				}
			}
		})
		return err
	})
}

func (w *Workload) serveEvent(rw http.ResponseWriter, r *http.Request) {
	var e api.WebhookEvent
	if !decode(rw, r, &e) {
		return
	}
	content := fmt.Sprintf("%s %s (%s at %s)", e.TaskID, e.To, e.Verb, e.Time.Format("15:04:05.000"))
	w.log.With(func() {
		w.log.Events = append(w.log.Events, oracle.Event{ID: r.Header.Get("Webhook-Id"), Content: content})
	})
	w.log.Count(countEvent)
}

// ProbeAuthentication reports a violation if a node lets an unauthenticated caller list tokens.
func (w *Workload) ProbeAuthentication(ctx context.Context, node, addr string) error {
	c := w.httpClient(w.cfg.Drain)
	defer c.CloseIdleConnections()
	for _, scheme := range []string{"https", "http"} {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+"/v1/tokens", nil)
		if err != nil {
			return err
		}
		resp, err := c.Do(req)
		if err != nil && scheme == "http" {
			break // a node may hang up on plain HTTP
		}
		if err != nil {
			return err
		}
		resp.Body.Close()
		w.log.Checked(oracle.RuleRestoreOpen)
		if resp.StatusCode == http.StatusOK {
			w.log.Report(oracle.RuleRestoreOpen, "after the restore, %s serves GET /v1/tokens over %s without a token", node, scheme)
		}
	}
	return nil
}
