package durable

// A worker stores its handlers' options in the cluster, so that they hold for every submitter.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/retrywatch"
)

// declareInterval is the time between two tries to store the declarations during an upgrade.
const declareInterval = 10 * time.Second

var errUpgrading = errors.New("the cluster's upgrade has not finished")

func (d *Declared[In, Out]) declaredSettings() settings {
	s := settings{spec: d.base}
	_ = s.set(d.use, d.defaults) // declare has checked them
	return s
}

// declaration returns the options that the cluster applies to the tasks of d.
func (d *Declared[In, Out]) declaration() api.Declaration {
	s := d.declaredSettings()
	out := api.Declaration{
		RetryPolicy:           s.spec.RetryPolicy,
		LeaseSeconds:          s.spec.LeaseSeconds,
		AttemptTimeoutSeconds: s.spec.AttemptTimeoutSeconds,
		DeadlineSeconds:       s.deadline.Seconds(),
		Priority:              s.spec.Priority,
		Guarantee:             s.spec.Guarantee,
		Verify:                s.spec.Verify,
		Approval:              s.spec.Approval,
		Compliance:            s.spec.Compliance,
		Keyed:                 d.isKeyed(),
		StateTTLSeconds:       s.stateTTL.Seconds(),
	}
	if d.limit == nil {
		return out
	}
	out.Limit = d.limit.fields.Name
	out.LimitKeyField = d.limit.Key
	if d.limit.KeyFunc != nil && !d.limit.warned.Swap(true) {
		d.app.log.Warn("the cluster cannot call a limit's KeyFunc, so the tasks of other submitters share one key",
			"layer", "L5", "limit", out.Limit, "hint", "set Key to a field of the input")
	}
	return out
}

// declaration returns the options of a capability's handler. A declaration without options clears an earlier one.
func (app *App) declaration(capability string) (d api.Declaration) {
	app.mu.Lock()
	options := app.mu.options[capability]
	app.mu.Unlock()
	if options != nil {
		d = options()
	}
	d.Action, d.Target, _ = strings.Cut(capability, ":")
	return d
}

// declare stores w.undeclared, and keeps them if the cluster must finish its upgrade first.
func (w *worker) declare(ctx context.Context) error {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	observe := func(err error) {
		if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "upgrade_not_finished" {
			giveUp(errUpgrading)
		}
	}
	result, err := w.app.client.DeclareHandlers(retrywatch.With(ctx, observe), api.DeclareHandlersRequest{AgentID: w.id, Declarations: w.undeclared})
	observe(err)
	switch e := rejection(err); {
	case errors.Is(context.Cause(ctx), errUpgrading):
		return nil
	case e != nil && e.Status == http.StatusForbidden:
		result.Warnings = []string{describe(e)}
	case e != nil && (e.Status == http.StatusNotFound || e.Status == http.StatusMethodNotAllowed): // an older node
	case err != nil:
		return fmt.Errorf("durable: cannot store the handlers' options: %w", err)
	}
	for _, warning := range result.Warnings {
		w.app.log.Warn("a declared option does not hold for other submitters", "layer", "L5", "agent", w.id, "error", warning)
	}
	w.undeclared = nil
	return nil
}

// declareAfterUpgrade repeats declare until it has succeeded.
func (w *worker) declareAfterUpgrade(ctx context.Context) {
	for w.undeclared != nil && pause(ctx, declareInterval) {
		w.app.warn("", w.declare(ctx))
	}
}
