package orders

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// payment is the input of the scenarios' effects and undo tasks.
type payment struct {
	Account  string `json:"account"`
	Invoice  int    `json:"invoice,omitempty"`
	TimesOut bool   `json:"times_out,omitempty"` // the bank charges, and the handler returns an error
	Slow     bool   `json:"slow,omitempty"`      // the handler prepares for slowPayment before it charges
}

const slowPayment = 3 * time.Second

var errBankTimeout = errors.New("the bank did not respond in time")

// till holds one worker's declarations for the scenarios.
type till struct {
	all                     *mistakes
	debit, cashier, collect *durable.Declared[payment, string]
	credit                  *durable.Declared[payment, any]
}

func (m *mistakes) declare(app *durable.App, options []durable.Option) {
	t := &till{all: m}
	t.debit = durable.Effect(app, "debit:bank", t.charge, t.verify, options...)
	t.credit = durable.Task(app, "shop:credit", t.refund, options...)
	t.cashier = durable.Task(app, "shop:cashier", t.payWithUndo, options...)
	t.collect = durable.Task(app, "shop:collect", func(ctx context.Context, p payment) (string, error) {
		return durable.Call(ctx, "pay", t.debit, p)
	}, options...)
	durable.Task(app, "shop:purchase", t.purchase)
	durable.Task(app, "shop:booking", t.book)
	durable.Task(app, "shop:trace", t.traceWire)
	durable.Keyed(app, billCapability, t.bill)
	durable.Keyed(app, guestbookCapability, signGuestbook)
}

func (t *till) charge(ctx context.Context, p payment) (receipt string, err error) {
	delay := bankLatency
	if p.Slow {
		delay = slowPayment
	}
	if !sleep(ctx, delay) {
		return "", client.NotDone(ctx.Err())
	}
	receipt = durable.Current(ctx).Key
	t.all.account(p.Account).charge(receipt)
	sleep(ctx, bankLatency)
	if p.TimesOut {
		return "", errBankTimeout
	}
	return receipt, nil
}

func (t *till) verify(ctx context.Context, p payment) (receipt string, happened bool, err error) {
	receipt = durable.Current(ctx).Key
	return receipt, t.all.account(p.Account).charged(receipt), nil
}

// refund is an undo task or a rollback hook. Without a receipt, it refunds the account's latest charge.
func (t *till) refund(ctx context.Context, p payment) (any, error) {
	attempt := durable.Current(ctx)
	var undone struct{ Result string }
	if err := json.Unmarshal(attempt.Context, &undone); err != nil {
		return nil, client.Permanent(err)
	}
	sleep(ctx, bankLatency)
	t.all.account(p.Account).refund(attempt.Key, undone.Result)
	return nil, nil
}

// payWithUndo pays under the account's key, which all duplicates of a purchase share.
func (t *till) payWithUndo(ctx context.Context, p payment) (string, error) {
	return durable.Call(ctx, "pay", t.debit, p, durable.Key(p.Account+".pay"), durable.UndoWith(t.credit, p))
}

// purchase is the input of a workflow that pays, waits, and then completes or fails.
type purchase struct {
	Payment payment       `json:"payment"`
	Nested  bool          `json:"nested,omitempty"` // a shared child workflow has the payment and its undo step
	Wait    time.Duration `json:"wait"`
	Fails   bool          `json:"fails,omitempty"`
}

func (p purchase) spec(key string) api.TaskSpec {
	spec := specOf("purchase")
	spec.IdempotencyKey = key
	spec.Input, _ = json.Marshal(p) // cannot fail
	return spec
}

// childKey returns the idempotency key of the purchase's direct child.
func (p purchase) childKey() string {
	if p.Nested {
		return p.Payment.Account + ".cashier"
	}
	return p.Payment.Account + ".pay"
}

func (t *till) purchase(ctx context.Context, p purchase) (receipt string, err error) {
	if p.Nested {
		receipt, err = durable.Call(ctx, "cashier", t.cashier, p.Payment, durable.Key(p.childKey()))
	} else {
		receipt, err = t.payWithUndo(ctx, p.Payment)
	}
	if _, failed := errors.AsType[*durable.StepError](err); failed { // a late duplicate has found a child that was stopped
		return "", client.Permanent(err)
	}
	if err == nil {
		err = durable.Sleep(ctx, "wait", p.Wait)
	}
	if err == nil && p.Fails {
		err = client.Permanent(errors.New("the address does not exist"))
	}
	return receipt, err
}
