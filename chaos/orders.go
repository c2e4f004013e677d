package chaos

import (
	"context"
	"errors"
	"net/http"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/orders"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// StartOrders starts a workflow that combines all features, for Quorate's own simulation in virtual time. The
// function connect returns a new client, and report receives each violation.
func StartOrders(ctx context.Context, seed uint64, connect func() (*client.Client, error), report func(rule, format string, args ...any)) (*Orders, error) {
	return orders.Start(ctx, orders.Config{Seed: seed, Client: connect, Report: report})
}

// Orders is the workload of [StartOrders].
type Orders = orders.Load

// startOrders starts the orders of an upgrade run. It returns nil in other runs, and if the old release is too old.
func (r *run) startOrders(ctx context.Context) (*Orders, error) {
	if r.cfg.From == "" {
		return nil, nil
	}
	load, err := StartOrders(ctx, r.cfg.Seed, func() (*client.Client, error) { return client.New(r.config("shop")) }, r.log.Report)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusNotFound {
		r.progress.Printf("no orders: the old release has no limits or schedules")
		return nil, nil
	}
	return load, err
}

func (r *run) finishOrders(ctx context.Context, load *Orders) {
	tasks, err := load.Finish(ctx)
	r.addRules(load.Checks())
	if err != nil {
		r.log.Report(oracle.RuleOperation, "%v", err)
	}
	r.log.With(func() { r.log.Counts["orders"] = tasks["order"] })
}
