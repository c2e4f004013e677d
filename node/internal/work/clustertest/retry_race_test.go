//go:build integration

package clustertest_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// A child fails at any moment of a request to retry it, and its workflow receives that failure.
func TestRetryLeavesAChildThatFailsMeanwhile(t *testing.T) {
	const latency = time.Millisecond
	nodetest.Run(t, nodetest.Options{Shards: 1, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		for _, from := range []string{"", "pack"} {
			codes := map[string]bool{}
			for lead := -10 * latency; lead < 20*latency; lead += latency {
				h := start(c)
				child := h.enter("ship", "1")
				child.save(value("pack", "1"))
				var failure sync.WaitGroup
				failure.Go(func() {
					c.Advance(lead)
					child.fail("no")
				})
				c.Advance(-lead)
				_, err := c.ClientOf(c.Follower(1)).RetryFrom(t.Context(), child.TaskID, from)
				failure.Wait()
				expect(t, fmt.Sprintf("the child, if the retry from %q leads by %v", from, lead), c.Task(child.TaskID).State, "failed")
				codes[problem.From(err).Code] = true
				h.cancel()
			}
			expect(t, fmt.Sprintf("the refusals of a retry from %q", from), fmt.Sprint(codes), "map[bad_state:true failure_handled:true]")
		}
	})
}

// A task fails at any moment of a request to retry it from a step, and then another caller retries it.
func TestRetryFromAStepSucceedsOnlyIfItRepeatsTheStep(t *testing.T) {
	const latency = time.Millisecond
	nodetest.Run(t, nodetest.Options{Shards: 1, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		outcomes := map[bool]bool{}
		for _, delay := range []time.Duration{0, 30 * latency} {
			for lead := -10 * latency; lead < 20*latency; lead += latency {
				h := start(c)
				h.save(value("pack", "1"))
				var other sync.WaitGroup
				other.Go(func() {
					c.Advance(lead)
					h.fail("no")
					c.Advance(delay)
					_, _ = c.ClientOf(c.Leader(1)).Retry(t.Context(), h.TaskID) // either caller may lose
				})
				c.Advance(-lead)
				_, err := c.ClientOf(c.Follower(1)).RetryFrom(t.Context(), h.TaskID, "pack")
				other.Wait()
				expect(t, fmt.Sprintf("the step's deletion, if the request leads by %v and gets %v", lead, err), h.names() == "", err == nil)
				outcomes[err == nil] = true
				h.cancel()
			}
		}
		expect(t, "the number of different outcomes", len(outcomes), 2)
	})
}

// Format 8 has no conditional command for this, so each format takes its own path.
func TestRetryWakesASuspendedTaskInEitherFormat(t *testing.T) {
	for _, format := range []uint8{ledger.Format8, ledger.Format9} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			options := nodetest.Options{Nodes: 1, Shards: 1, MaxFormat: func(string) uint8 { return format }}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				c.Eventually("the format", func() error {
					if now := c.Nodes[0].Router().FormatOf(0); now != format {
						return fmt.Errorf("it is %d", now)
					}
					return nil
				})
				for from, kept := range map[string]string{"": "label pack scan#1", "label": "pack"} {
					h := start(c)
					h.save(value("pack", "1"))
					h.save(value("label", "2"))
					h.save(api.StepRequest{Name: "scan#1", Signal: true})
					h.suspend(1, "scan#1")
					c.ExpectCode("invalid_task", nodetest.Err(h.cl.RetryFrom(t.Context(), h.TaskID, "absent")))
					woken := must(h.cl.RetryFrom(t.Context(), h.TaskID, from))(t)
					expect(t, fmt.Sprintf("suspended after a retry from %q", from), woken.Suspended, false)
					expect(t, fmt.Sprintf("the steps after a retry from %q", from), h.names(), kept)
					h.cancel()
				}
			})
		})
	}
}
