package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// Capabilities of a workflow's tasks.
const (
	poolOrder    = "order" // also the name of their limit
	poolItem     = "item"
	poolReceipt  = "receipt"
	poolAudit    = "audit" // verifies payments
	payAction    = "pay"   // with payTarget, the one capability that the nodes approve by themselves
	payTarget    = "counter"
	paymentAffix = ".payment"
	retriedKey   = "retried" + paymentAffix

	countWorkflow = "restored workflows"
	countRetried  = "manual retries after a restore"

	ordersPerWave = 6
	lastWave      = 1 << 30
)

// workflows keeps links between shards changing while a backup is read. If the backup has each shard from another
// moment, it then has links of which only one end exists.
//
// An order runs under a keyed limit, and calls an item and then a payment as keyed children, most of them in other
// shards. A receipt depends on the order. Each wave starts orders, and lets the items of some earlier ones finish.
type workflows struct {
	*Workload
	group   *group
	item    *durable.Declared[order, any]
	payment *durable.Declared[order, any]
	wave    atomic.Int64
	started sync.Map // keys of the orders whose item has started
	retried string   // ID of a payment that is failed in the backup, and is retried afterwards

	mu   sync.Mutex
	paid map[string]int // number of effects, by key
}

type order struct {
	Key  string `json:"key"`
	Wave int64  `json:"wave"` // in which its item finishes
}

func asPayment(s *api.TaskSpec) {
	s.Guarantee = "exactly_once"
	s.Verify = fmt.Appendf(nil, `{"action":%q,"target":%q,"max_retries":%d,"lease_seconds":%g}`, action, poolAudit, maxRetries, effectLease.Seconds())
}

// newWorkflows starts the workers in g, and lets one payment fail without an effect.
func (w *Workload) newWorkflows(g *group) (*workflows, error) {
	retries, lease := durable.Retries(maxRetries), durable.Lease(overdueLease)
	f := &workflows{Workload: w, group: g, paid: map[string]int{},
		item:    durable.Remote[order, any](new(durable.App), action+":"+poolItem, retries, lease),
		payment: durable.Remote[order, any](new(durable.App), payAction+":"+payTarget, retries, durable.Lease(effectLease), durable.Spec(asPayment))}
	if _, err := w.submitter.PutLimit(g.ctx, api.Limit{Name: poolOrder, RunningEach: ordersPerWave / limitKeys}); err != nil {
		return nil, err
	}
	m := api.Manifest{AgentID: "workflows", Capabilities: []api.Capability{{Action: payAction, Target: payTarget}}}
	for _, pool := range []string{poolOrder, poolItem, poolReceipt, poolAudit} {
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: pool})
	}
	m.MaxTasks = 4 * workerSlots
	g.run(func(ctx context.Context) {
		w.work(ctx, w.cfg.Client(clientHost), client.WorkConfig{Manifest: m, Handler: f.handle})
	})
	spec := api.TaskSpec{Action: payAction, Target: payTarget, IdempotencyKey: retriedKey, LeaseSeconds: effectLease.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}
	asPayment(&spec)
	v, err := w.submitter.Submit(g.ctx, spec)
	if err != nil {
		return nil, err
	}
	f.retried = v.TaskID
	_, err = w.submitter.Task(g.ctx, v.TaskID, longLease)
	return f, err
}

func (f *workflows) handle(ctx context.Context, t *client.Task) (any, error) {
	switch t.Target {
	case poolReceipt:
		return nil, nil
	case payTarget:
		return nil, f.pay(ctx, t.IdempotencyKey)
	case poolAudit:
		var about api.TaskSpec
		err := json.Unmarshal(t.Context, &about)
		return map[string]bool{"happened": f.payments(about.IdempotencyKey) > 0}, err
	}
	var o order
	if err := json.Unmarshal(t.Input, &o); err != nil {
		return nil, err
	}
	if t.Target == poolItem {
		f.started.Store(o.Key, true)
		for f.wave.Load() < o.Wave && Sleep(ctx, pollInterval) {
		}
		return nil, ctx.Err()
	}
	if _, err := durable.Call(ctx, "item", f.item, o, durable.Key(o.Key+".item")); err != nil {
		return nil, err
	}
	return durable.Call(ctx, "payment", f.payment, o, durable.Key(o.Key+paymentAffix))
}

func (f *workflows) pay(ctx context.Context, key string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil || key == retriedKey && f.wave.Load() < lastWave {
		return client.NotDone(errors.New("the bank is closed"))
	}
	f.paid[key]++
	if f.paid[key] > 1 {
		f.log.Report(oracle.RuleRestoreEffect, "%s was performed %d times", key, f.paid[key])
	}
	return nil
}

func (f *workflows) payments(key string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.paid[key]
}

// advance starts the next wave, and waits until its orders have called their items.
func (f *workflows) advance() {
	wave := f.wave.Add(1)
	var wg sync.WaitGroup
	for i := range int64(ordersPerWave) {
		wg.Go(func() {
			o := order{Key: fmt.Sprintf("%s.%s.%d", poolOrder, modeGood, f.serial.Add(1)), Wave: wave + 1 + i}
			f.failed(f.group.ctx, "submit "+o.Key, f.place(f.group.ctx, o, fmt.Sprint("customer-", i%limitKeys)))
		})
	}
	wg.Wait()
}

func (f *workflows) place(ctx context.Context, o order, customer string) error {
	spec := taskSpec(poolOrder, o.Key)
	spec.Input = fmt.Appendf(nil, `{"key":%q,"wave":%d}`, o.Key, o.Wave)
	spec.Limit, spec.LeaseSeconds = &api.TaskLimit{Name: poolOrder, Key: customer}, overdueLease.Seconds()
	v, err := f.submitter.Submit(ctx, spec)
	if err != nil {
		return err
	}
	spec = taskSpec(poolReceipt, strings.Replace(o.Key, poolOrder, poolReceipt, 1))
	spec.After = []string{v.TaskID}
	if _, err := f.submitter.Submit(ctx, spec); err != nil {
		return err
	}
	_ = Await(ctx, stageWait/3, func(context.Context) error { // the backup continues in any case
		if _, ok := f.started.Load(o.Key); !ok {
			return errors.New("not started")
		}
		return nil
	})
	return nil
}

// complete retries the failed payment as its owner would, and runs every workflow to its end. It is called after the
// backup and again after the restore.
func (f *workflows) complete(restored bool) error {
	ctx := f.group.ctx
	f.wave.Store(lastWave)
	_, retryErr := f.admin.Retry(ctx, f.retried) // a repeated request fails, so the task's state decides
	if err := f.AwaitAllFinished(ctx); err != nil {
		return err
	}
	if t, err := f.admin.Task(ctx, f.retried, 0); err != nil || t.State != "completed" && f.payments(retriedKey) > 0 {
		f.log.Report(oracle.RuleRestoreEffect, "%s was performed, but is %s after a retry: %v", retriedKey, t.State, errors.Join(err, retryErr))
	}
	orders, err := f.listTasks(ctx, api.TaskFilter{Target: poolOrder})
	for _, t := range orders {
		switch {
		case t.State == "completed" && f.payments(t.IdempotencyKey+paymentAffix) == 0:
			f.log.Report(oracle.RuleEffect, "%s is completed without its payment", t.IdempotencyKey)
		case t.State == "failed":
			f.log.Report(oracle.RuleOperation, "%s has failed although it had healthy workers: %s", t.IdempotencyKey, t.LastError)
		}
	}
	if restored {
		f.log.With(func() { f.log.Counts[countWorkflow] = len(orders) })
		f.log.Count(countRetried)
	}
	return err
}
