package orders

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// A rejected order pays a deposit, fails, and is refunded by an effect. Its client submits it again after a restore,
// which gives it another task ID. Only the refund's key then lets the verifier find the lost refund.

const maxRejectedInterval = 4 * time.Second

// rejectedOrder is the input of the workflow and of its children.
type rejectedOrder struct {
	Key    string `json:"key"`
	Nested bool   `json:"nested,omitempty"` // a child workflow has the deposit and its undo
}

func (o rejectedOrder) spec() api.TaskSpec {
	spec := specOf("rejected")
	spec.IdempotencyKey = o.Key
	spec.Input, _ = json.Marshal(o) // cannot fail
	return spec
}

// refunds has the handlers of the rejected orders, and the books of their bank, which deduplicates nothing.
type refunds struct {
	report func(rule, format string, args ...any)
	checks *tally.Tally
	placed []rejectedOrder // belongs to the customer that places them, until it has stopped

	mu       sync.Mutex        // guards the fields below
	booked   map[string]bool   // the keys of the deposits and refunds
	refunded map[string]string // the refund's key, by the deposit's key
}

func (r *refunds) declare(app *durable.App, options []durable.Option) {
	deposit := durable.Effect(app, "deposit:bank", r.deposit, r.verify, options...)
	refund := durable.Effect(app, "refund:bank", r.refund, r.verify, options...)
	pay := func(ctx context.Context, o rejectedOrder) (string, error) {
		return durable.Call(ctx, "pay", deposit, o, durable.Key(o.Key+".pay"), durable.UndoWith(refund, o))
	}
	teller := durable.Task(app, "shop:teller", pay, options...)
	durable.Task(app, "shop:rejected", func(ctx context.Context, o rejectedOrder) (_ string, err error) {
		if o.Nested {
			_, err = durable.Call(ctx, "teller", teller, o)
		} else {
			_, err = pay(ctx, o)
		}
		if err != nil {
			return "", err
		}
		return "", client.Permanent(errors.New("the order is invalid"))
	})
}

func (r *refunds) deposit(ctx context.Context, o rejectedOrder) (receipt string, err error) {
	if !sleep(ctx, bankLatency) {
		return "", client.NotDone(ctx.Err())
	}
	receipt = durable.Current(ctx).Key
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks.Checked("effect")
	if r.booked[receipt] {
		r.report("effect", "%+v is paid twice with the key %s", o, receipt)
	}
	r.booked[receipt] = true
	return receipt, nil
}

func (r *refunds) refund(ctx context.Context, o rejectedOrder) (string, error) {
	attempt := durable.Current(ctx)
	var undone struct{ Result string }
	if err := json.Unmarshal(attempt.Context, &undone); err != nil {
		return "", client.NotDone(err)
	}
	if !sleep(ctx, bankLatency) {
		return "", client.NotDone(ctx.Err())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks.Checked("refund")
	if earlier := r.refunded[undone.Result]; earlier != "" && undone.Result != "" {
		r.report("refund", "the deposit %s of %+v is refunded by %s and again by %s", undone.Result, o, earlier, attempt.Key)
	}
	r.refunded[undone.Result] = attempt.Key
	r.booked[attempt.Key] = true
	return attempt.Key, nil
}

func (r *refunds) verify(ctx context.Context, _ rejectedOrder) (receipt string, happened bool, err error) {
	receipt = durable.Current(ctx).Key
	r.mu.Lock()
	defer r.mu.Unlock()
	return receipt, r.booked[receipt], nil
}

// place submits a rejected order, once the cluster derives an undo's key from its effect.
func (r *refunds) place(ctx context.Context, c *client.Client, rng *rand.Rand) error {
	if len(r.placed) == 0 {
		status, err := c.Cluster(ctx)
		if err != nil || status.Format == nil || status.Format.Current < int(ledger.Format9) {
			return err
		}
	}
	o := rejectedOrder{Key: fmt.Sprint("rejected-", len(r.placed)), Nested: rng.IntN(2) == 0}
	r.placed = append(r.placed, o)
	return errOf(c.Submit(ctx, o.spec()))
}

// resubmit acts as the client who submits its orders again after a restore. The customers must have stopped.
func (r *refunds) resubmit(ctx context.Context, c *client.Client) error {
	for _, o := range r.placed {
		if _, err := c.Submit(ctx, o.spec()); err != nil {
			return err
		}
	}
	return nil
}
