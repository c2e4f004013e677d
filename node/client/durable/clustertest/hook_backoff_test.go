//go:build integration

package clustertest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// flakyBank is in an outage until it is marked as up.
type flakyBank struct{ up atomic.Bool }

func (b *flakyBank) call(context.Context, int) (int, error) {
	if !b.up.Load() {
		return 0, client.Outage(errDown)
	}
	return 1, nil
}

// recoverAndRetry ends the outage early in a long backoff, and expects a retry of the workflow to finish it.
func (b *flakyBank) recoverAndRetry(c *nodetest.Cluster, id, want string) {
	t := c.T()
	t.Helper()
	c.Advance(90 * time.Second)
	b.up.Store(true)
	must(t, nodetest.Err(c.Admin.Retry(t.Context(), id)))
	c.Advance(5 * time.Second)
	if got := c.Task(id).State; got != want {
		t.Errorf("after the retry, the workflow is %s, want %s", got, want)
	}
}

func TestRetryEndsTheBackoffOfAnUndo(t *testing.T) {
	for name, inChild := range map[string]bool{"own": false, "of a completed child": true} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				p, bank := newProgram(c), new(flakyBank)
				refund := durable.Task(p.App, "undo:x", bank.call)
				charge := durable.Effect(p.App, "charge:x", new(events).record, nil)
				pay := func(ctx context.Context, _ int) (string, error) {
					return durable.Call(ctx, "charge", charge, "charge", durable.Key("pay"), durable.UndoWith(refund, 1))
				}
				checkout := durable.Task(p.App, "checkout:x", pay)
				p.job(func(ctx context.Context) (_ any, err error) {
					if inChild {
						_, err = durable.Call(ctx, "checkout", checkout, 1)
					} else {
						_, err = pay(ctx, 1)
					}
					if err != nil {
						return nil, err
					}
					return nil, client.Permanent(errDown)
				})
				p.start("")
				bank.recoverAndRetry(c, c.Submit(job), "rolled_back")
			})
		})
	}
}

func TestRetryEndsTheBackoffOfAVerifier(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p, bank := newProgram(c), new(flakyBank)
		charge := durable.Effect(p.App, "charge:x", bank.call, func(ctx context.Context, n int) (int, bool, error) {
			receipt, err := bank.call(ctx, n)
			return receipt, true, err
		})
		p.job(func(ctx context.Context) (any, error) {
			return durable.Call(ctx, "charge", charge, 1, durable.Key("pay"))
		})
		p.start("")
		bank.recoverAndRetry(c, c.Submit(job), "completed")
	})
}
