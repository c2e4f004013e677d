//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// refundingShop charges each order, and refunds every tenth one. Its bank deduplicates nothing, and no restore changes it.
type refundingShop struct {
	c *nodetest.Cluster

	mu      sync.Mutex // guards the fields below
	keys    map[string]bool
	charges map[int]int // by order
	refunds map[int]int
}

func isInvalidOrder(order int) bool { return order%10 == 0 }

func (s *refundingShop) declareEffect(app *durable.App, capability string, counts map[int]int) *durable.Declared[int, bool] {
	book := func(ctx context.Context, order int) (bool, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keys[durable.Current(ctx).Key] = true
		counts[order]++
		return true, nil
	}
	verify := func(ctx context.Context, _ int) (result, happened bool, err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return true, s.keys[durable.Current(ctx).Key], nil
	}
	return durable.Effect(app, capability, book, verify)
}

func (s *refundingShop) startWorker() (stop func()) {
	t := s.c.T()
	app := must(durable.New(durable.Config{Client: s.c.Admin}))(t)
	charge := s.declareEffect(app, "charge:card", s.charges)
	refund := s.declareEffect(app, "refund:card", s.refunds)
	durable.Task(app, "sell:goods", func(ctx context.Context, order int) (bool, error) {
		paid, err := durable.Call(ctx, "pay", charge, order, durable.Key(fmt.Sprint("pay-", order)), durable.UndoWith(refund, order))
		if err == nil && isInvalidOrder(order) {
			err = client.Permanent(errors.New("the address does not exist"))
		}
		return paid, err
	})
	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	worker.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})
	return func() {
		cancel()
		worker.Wait()
	}
}

func (s *refundingShop) submit(order int) string {
	return s.c.Submit(api.TaskSpec{Action: "sell", Target: "goods", Input: fmt.Append(nil, order), IdempotencyKey: fmt.Sprint("order-", order)})
}

// serve submits the orders below end, and runs a worker until they have finished.
func (s *refundingShop) serve(end int) {
	defer s.startWorker()()
	ids := make([]string, end)
	for order := range ids {
		ids[order] = s.submit(order)
	}
	for order, id := range ids {
		s.awaitEnd(order, id)
	}
}

func (s *refundingShop) awaitEnd(order int, id string) {
	t := s.c.T()
	want := "completed"
	if isInvalidOrder(order) {
		want = "rolled_back"
	}
	s.c.Eventually(fmt.Sprintf("order %d to be %s", order, want), func() error {
		if x := must(s.c.Admin.Task(t.Context(), id, time.Minute))(t); x.State != want {
			return fmt.Errorf("it is %s: %s", x.State, x.LastError)
		}
		return nil
	})
}

func (s *refundingShop) wantBooks(order, charges, refunds int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.charges[order] != charges || s.refunds[order] != refunds {
		s.c.T().Errorf("order %d has %d charges and %d refunds, want %d and %d", order, s.charges[order], s.refunds[order], charges, refunds)
	}
}

func runRefundingShop(t *testing.T, test func(*testing.T, *nodetest.Cluster, *refundingShop)) {
	approve := func(cfg *node.Config) { cfg.AutoApprove = []string{"charge:card", "refund:card"} }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4, Config: approve}, func(t *testing.T, c *nodetest.Cluster) {
		test(t, c, &refundingShop{c: c, keys: map[string]bool{}, charges: map[int]int{}, refunds: map[int]int{}})
		c.VerifyLedgers()
	})
}

// The backup has the first orders finished, the next ones waiting, and lacks the rest. The checklist has the operator
// cancel the refunded orders that are in the backup. A client that submits every order again must be safe too.
func TestRestoreRefundsEachOrderOnce(t *testing.T) {
	const finished, known, all = 30, 60, 100
	for _, cancels := range []bool{false, true} {
		t.Run(fmt.Sprint("cancels=", cancels), func(t *testing.T) {
			runRefundingShop(t, func(t *testing.T, c *nodetest.Cluster, s *refundingShop) {
				s.serve(finished)
				ids := map[int]string{}
				for order := finished; order < known; order++ {
					ids[order] = s.submit(order)
				}
				backup := c.Backup()
				s.serve(all)
				restored := c.Restore(node.RestoreConfig{Backup: backup, Paused: true})
				if steps := strings.Join(restored.Checklist, "\n"); !strings.Contains(steps, "Never resubmit an order that was refunded before format 9") {
					t.Errorf("the checklist lacks the advice on earlier refunds:\n%s", steps)
				}
				leftOut := func(order int) bool { return cancels && isInvalidOrder(order) }
				for order, id := range ids {
					if leftOut(order) {
						must(c.Admin.Cancel(t.Context(), id, "refunded since the backup"))(t)
					}
				}
				defer s.startWorker()()
				must(c.Admin.ResumeTasks(t.Context(), api.Pause{Cluster: true}))(t)
				clear(ids)
				for order := range all {
					if !leftOut(order) {
						ids[order] = s.submit(order)
					}
				}
				for order, id := range ids {
					s.awaitEnd(order, id)
				}
				for order := range all {
					if isInvalidOrder(order) {
						s.wantBooks(order, 1, 1)
					} else {
						s.wantBooks(order, 1, 0)
					}
				}
			})
		})
	}
}

// After a restore each refund is verified first, so one that shared an earlier refund's key would never be paid.
func TestEachNewChargeOfAnOrderGetsItsOwnRefund(t *testing.T) {
	runRefundingShop(t, func(t *testing.T, c *nodetest.Cluster, s *refundingShop) {
		const order = 0
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		defer s.startWorker()()
		id := s.submit(order)
		s.awaitEnd(order, id)
		s.wantBooks(order, 1, 1)

		must(c.Admin.Retry(t.Context(), id))(t)
		s.awaitEnd(order, id)
		s.wantBooks(order, 2, 2)

		s.awaitEnd(order, c.Submit(api.TaskSpec{Action: "sell", Target: "goods", Input: fmt.Append(nil, order), IdempotencyKey: "placed-again"}))
		s.wantBooks(order, 3, 3)

		s.awaitEnd(order, must(c.Admin.Fork(t.Context(), id, api.ForkRequest{}))(t).TaskID)
		s.wantBooks(order, 4, 4)
	})
}
