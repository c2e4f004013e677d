package orders

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// features is a set of bits, each of which changes an order's workflow.
type features int

const (
	keyedChildren features = 1 << iota
	keyedPayment
	draftAsInput // the first step's random text is part of each child's input
	mapped
	limited
	sleeps
	signalled
	nested // a child calls the payment
	detached
	largeInput
	undoable  // the payment has an undo step
	failsOnce // the order becomes a dead letter after its payment, and needs a retry
	released  // a child is released with a delay
	storesFile
	allFeatures = 1<<iota - 1
)

var featureNames = strings.Fields("keyedChildren keyedPayment draftAsInput mapped limited sleeps signalled nested detached largeInput undoable failsOnce released storesFile")

const (
	retries      = 50 // faults use up attempts
	lease        = 10 * time.Second
	releaseDelay = 3 * time.Second
	outOfStock   = "out of stock"
	// pauseGrace allows for a lease that was granted before a pause to reach its worker.
	pauseGrace = 5 * time.Second
)

// order is the input of the workflow and of its children.
type order struct {
	Key      string   `json:"key"`
	Features features `json:"features"`
	Note     string   `json:"note,omitempty"`
}

func (o order) has(f features) bool { return o.Features&f != 0 }

func (o order) String() string {
	var names []string
	for bit, name := range featureNames {
		if o.has(1 << bit) {
			names = append(names, name)
		}
	}
	return fmt.Sprint(o.Key, names)
}

// keyIf gives a child a key if the order has a feature.
func (o order) keyIf(f features, child string) []durable.Option {
	if !o.has(f) {
		return nil
	}
	return []durable.Option{durable.Key(o.Key + "." + child)}
}

// shelf returns one of three keys for the limits.
func (o order) shelf() string { return fmt.Sprint(o.Key[len(o.Key)-1] % 3) }

// workflow holds the declarations of one worker.
type workflow struct {
	load                             *Load
	pick, pack, checkout, pay, thank *durable.Declared[order, string]
	refund                           *durable.Declared[order, any]
}

func (l *Load) declare(app *durable.App) {
	options := []durable.Option{durable.Retries(retries), durable.Lease(lease)}
	w := &workflow{load: l}
	w.pay = durable.Effect(app, "pay:bank", l.bank.pay, l.bank.verify, options...)
	w.refund = durable.Task(app, "shop:refund", l.bank.refund, options...)
	w.pick = durable.Task(app, pausedCapability, l.pick, options...)
	w.pack = durable.Task(app, "shop:pack", l.pack, options...)
	w.thank = durable.Task(app, "shop:thank", l.thank, options...)
	w.checkout = durable.Task(app, "shop:checkout", func(ctx context.Context, o order) (string, error) {
		if err := durable.Sleep(ctx, "wait", 2*time.Second); err != nil {
			return "", err
		}
		return w.charge(ctx, o)
	}, options...)
	l.mistakes.declare(app, options)
	l.errands.declare(app)
	l.refunds.declare(app, options)
	durable.Task(app, "shop:order", w.run)
	durable.Keyed(app, chatCapability, l.chat)
	durable.Task(app, "shop:invoice", func(context.Context, any) (bool, error) { return true, nil })
	durable.Task(app, "shop:rent", func(ctx context.Context, _ any) (string, error) {
		run := durable.Current(ctx)
		return w.charge(ctx, order{Key: l.rents.paymentOf(run.ID, run.Key)})
	})
}

func (w *workflow) run(ctx context.Context, o order) (string, error) {
	draft, err := durable.Do(ctx, "draft", func(ctx context.Context) (string, error) {
		sleep(ctx, 4*time.Second)
		return rand.Text(), ctx.Err()
	})
	if err != nil {
		return "", err
	}
	o.Note = ""
	if o.has(draftAsInput) {
		o.Note = draft
	}
	for _, stage := range []struct {
		applies bool
		run     func(context.Context, order) error
	}{
		{true, w.pickOne},
		{o.has(mapped), w.pickMany},
		{o.has(limited), w.packUnderLimit},
		{o.has(storesFile), storeLabel},
		{o.has(sleeps), func(ctx context.Context, _ order) error { return durable.Sleep(ctx, "wait", 12*time.Second) }},
		{o.has(signalled), func(ctx context.Context, _ order) error { return errOf(durable.Signal[bool](ctx, confirmation.Name)) }},
		{true, w.settle},
		{o.has(failsOnce), w.ship},
		{o.has(detached), w.startThanks},
	} {
		if !stage.applies {
			continue
		}
		if err := stage.run(ctx, o); err != nil {
			return "", err
		}
	}
	return o.Key, nil
}

func (w *workflow) pickOne(ctx context.Context, o order) error {
	got, err := durable.Call(ctx, "pick", w.pick, o, o.keyIf(keyedChildren, "pick")...)
	return w.checkPicked(o, got, err)
}

func (w *workflow) pickMany(ctx context.Context, o order) error {
	parts := []order{{Key: o.Key + "a"}, {Key: o.Key + "b"}}
	results, err := durable.Map(ctx, "parts", w.pick, parts)
	for i, r := range results {
		err = w.checkPicked(parts[i], r.Value, errors.Join(err, r.Err))
	}
	return err
}

func (w *workflow) checkPicked(o order, got string, err error) error {
	if err != nil {
		return err
	}
	w.load.checks.Checked("step")
	if got != o.Key {
		w.load.cfg.Report("step", "%v got the result of %s", o, got)
	}
	return nil
}

func (w *workflow) packUnderLimit(ctx context.Context, o order) error {
	limit := durable.Spec(func(s *api.TaskSpec) { s.Limit = &api.TaskLimit{Name: packLimit.Name, Key: o.shelf()} })
	return errOf(durable.Call(ctx, "pack", w.pack, o, limit))
}

func storeLabel(ctx context.Context, o order) error {
	write := func(_ context.Context, text string, to io.Writer) error { return errOf(io.WriteString(to, text)) }
	return errOf(durable.File(ctx, "label.txt", write, o.Key))
}

func (w *workflow) settle(ctx context.Context, o order) error {
	if o.has(nested) {
		return errOf(durable.Call(ctx, "checkout", w.checkout, o, o.keyIf(keyedChildren, "checkout")...))
	}
	return errOf(w.charge(ctx, o))
}

func (w *workflow) charge(ctx context.Context, o order) (string, error) {
	if o.has(undoable) {
		if err := durable.Undo(ctx, "pay", w.refund, o); err != nil {
			return "", err
		}
	}
	return durable.Call(ctx, "pay", w.pay, o, o.keyIf(keyedPayment, "pay")...)
}

// ship fails the order once. An order with an undo fails until its rollback was retried, so that it takes the same path
// if a restore has lost its refund.
func (w *workflow) ship(ctx context.Context, o order) error {
	fails := w.load.visit("ship", o) == 1
	if o.has(undoable) {
		fails = durable.Current(ctx).Key == o.Key
	}
	return errOf(durable.Do(ctx, "ship", func(context.Context) (bool, error) {
		if fails {
			return false, client.Permanent(errors.New(outOfStock))
		}
		return true, nil
	}))
}

func (w *workflow) startThanks(ctx context.Context, o order) error {
	return durable.Start(ctx, "thank", w.thank, o, append(o.keyIf(keyedChildren, "thank"), durable.Detached())...)
}

// visit counts a call of a handler for an order, and returns the count.
func (l *Load) visit(handler string, o order) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.visits[[2]string{handler, o.Key}]++
	return l.visits[[2]string{handler, o.Key}]
}

func (l *Load) pick(ctx context.Context, o order) (string, error) {
	if since := l.pausedAt.Load(); since != nil && time.Since(*since) > pauseGrace {
		l.cfg.Report("paused", "%s started %v into a pause", durable.Current(ctx).ID, time.Since(*since))
	}
	if o.has(released) && l.visit("pick", o) <= 2 {
		return "", client.Release(errors.New("the warehouse is closed"), releaseDelay)
	}
	sleep(ctx, 700*time.Millisecond)
	return o.Key, ctx.Err()
}

func (l *Load) pack(ctx context.Context, o order) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.mu.Lock()
	previous := l.packing[o.shelf()]
	l.packing[o.shelf()] = ctx
	l.mu.Unlock()
	id := durable.Current(ctx).ID
	if previous != nil {
		l.checks.Checked("limit")
	}
	if previous != nil && previous.Err() == nil && durable.Current(previous).ID != id {
		l.cfg.Report("limit", "%s runs beside %s under a limit of one", id, durable.Current(previous).ID)
	}
	sleep(ctx, 1500*time.Millisecond)
	return o.Key, ctx.Err()
}

func (l *Load) thank(_ context.Context, o order) (string, error) {
	l.visit("thank", o)
	return o.Key, nil
}
