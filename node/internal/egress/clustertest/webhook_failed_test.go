//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// receiver is the receiver of the webhook "ci". It fails events whose target is "bad" with the current status.
type receiver struct {
	c      *nodetest.Cluster
	url    string
	status atomic.Int32 // 0 accepts all events

	mu       sync.Mutex
	tries    int
	accepted []api.WebhookEvent
}

// newReceiver adds the webhook. before, if not nil, runs at the start of each request.
func newReceiver(c *nodetest.Cluster, in api.NewWebhook, status int32, before func(http.ResponseWriter, *api.WebhookEvent)) *receiver {
	r := &receiver{c: c}
	r.status.Store(status)
	r.url, _ = c.Mock(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var e api.WebhookEvent
		if json.NewDecoder(req.Body).Decode(&e) != nil {
			return // the sender was killed
		}
		if before != nil {
			before(w, &e)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.tries++
		if status := r.status.Load(); status != 0 && e.Target == "bad" {
			w.WriteHeader(int(status))
		} else if !slices.ContainsFunc(r.accepted, func(x api.WebhookEvent) bool { return x.ID == e.ID }) {
			r.accepted = append(r.accepted, e)
		}
	}))
	in.Name, in.URL, in.Action = "ci", r.url, "do"
	if _, err := c.Admin.PutWebhook(c.T().Context(), in); err != nil {
		c.T().Fatal(err)
	}
	return r
}

func (r *receiver) submit(target string, count int) []string {
	return r.c.Running()[0].MustSubmitMany(count, api.TaskSpec{Action: "do", Target: target})
}

func (r *receiver) counts() (tries, accepted int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tries, len(r.accepted)
}

// await waits until the receiver has accepted a number of events, and the webhook has a status.
func (r *receiver) await(accepted, retrying, dead int) (v api.Webhook) {
	r.c.T().Helper()
	r.c.Eventually(fmt.Sprintf("%d accepted, %d retrying and %d dead events", accepted, retrying, dead), func() error {
		list, err := r.c.Admin.Webhooks(r.c.T().Context())
		if err != nil {
			return err
		}
		v = list.Webhooks[0]
		if _, got := r.counts(); got != accepted || v.Retrying != retrying || v.Dead != dead {
			return fmt.Errorf("%d accepted; %+v", got, v)
		}
		return nil
	})
	return v
}

func (r *receiver) failed() []api.FailedEvent {
	list, err := r.c.Admin.FailedEvents(r.c.T().Context(), "ci")
	if err != nil {
		r.c.T().Fatal(err)
	}
	return list.Events
}

func (r *receiver) warns(check string) bool {
	d, err := r.c.Admin.Doctor(r.c.T().Context())
	return err == nil && slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Name == check && x.Status == "warn" })
}

func TestFailingEventIsRetriedAsideAndRedelivered(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, r := t.Context(), newReceiver(c, api.NewWebhook{RetrySeconds: 30}, 500, nil)
		bad := r.submit("bad", 1)[0]
		if _, err := c.Admin.Cancel(ctx, bad, "enough"); err != nil {
			t.Fatal(err)
		}
		r.submit("good", 100)
		r.await(100, 2, 0)
		if got := r.failed(); got[0].State != api.EventRetrying || got[0].TaskID != bad || got[0].Error != "HTTP status 500" || got[1].State != api.EventWaiting {
			t.Errorf("%+v", got)
		}
		c.ExpectCode("no_failed_event", nodetest.Err(c.Admin.DiscardEvents(ctx, api.EventSelection{Name: "ci", IDs: []string{r.failed()[0].ID}})))
		leader := c.Leader(1)
		leader.Kill()
		c.Advance(40 * time.Second)
		leader.Restart()
		if v := r.await(100, 0, 2); v.Lost != 0 {
			t.Errorf("%+v", v)
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Restart()
		}
		c.AwaitReady()
		r.await(100, 0, 2)
		dead := r.failed()
		if !r.warns("dead letters of webhook ci") || !strings.Contains(c.Leader(0).Scrape(), `quorate_l2_webhook_failed_events{state="dead",webhook="ci"} 2`) {
			t.Error("doctor or the metrics omit the dead letters")
		}
		r.status.Store(0)
		c.ExpectCode("no_failed_event", nodetest.Err(c.Admin.RedeliverEvents(ctx, api.EventSelection{Name: "ci", IDs: []string{dead[0].ID, "9-9"}})))
		c.ExpectCode("invalid_webhook", nodetest.Err(c.Admin.RedeliverEvents(ctx, api.EventSelection{Name: "ci"})))
		if v, err := c.Admin.RedeliverEvents(ctx, api.EventSelection{Name: "ci", All: true}); err != nil || v.Events != 2 {
			t.Fatal(v, err)
		}
		r.await(102, 0, 0)
		r.mu.Lock()
		defer r.mu.Unlock()
		if got := r.accepted[100:]; got[0].ID != dead[0].ID || got[0].Verb != "submit" || got[1].ID != dead[1].ID || got[1].Verb != "cancel" {
			t.Errorf("redelivered %+v, want %+v", got, dead)
		}
	})
}

func TestRejectedEventsBecomeDeadLetters(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		r := newReceiver(c, api.NewWebhook{}, 400, nil)
		r.submit("bad", 20)
		r.await(0, 0, 20)
		if tries, _ := r.counts(); tries != 5*20 {
			t.Errorf("%d tries", tries)
		}
		if v, err := c.Admin.DiscardEvents(t.Context(), api.EventSelection{Name: "ci", IDs: []string{r.failed()[3].ID}}); err != nil || v.Events != 1 {
			t.Fatal(v, err)
		}
		r.await(0, 0, 19)
	})
}

// During an outage, events beyond the limit wait in the audit log. If other events succeed, failing ones make room.
func TestPendingEventsAreLimited(t *testing.T) {
	const limit = 512
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		r := newReceiver(c, api.NewWebhook{}, 503, nil)
		r.submit("bad", limit+10)
		r.await(0, limit, 0)
		r.status.Store(0)
		r.await(limit+10, 0, 0)

		r.status.Store(500)
		r.submit("bad", limit-1)
		r.await(limit+10, limit-1, 0)
		r.submit("good", 1)
		r.await(limit+11, limit-1, 0)
		r.submit("bad", 1)
		r.await(limit+11, limit, 0)
		r.submit("good", 1)
		r.await(limit+12, limit-1, 1)
	})
}

func TestRetryAfterAndGone(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		r := newReceiver(c, api.NewWebhook{}, 429, func(w http.ResponseWriter, _ *api.WebhookEvent) { w.Header().Set("Retry-After", "40") })
		r.submit("bad", 1)
		r.await(0, 1, 0)
		c.Advance(35 * time.Second)
		if tries, _ := r.counts(); tries != 1 {
			t.Errorf("%d tries before Retry-After", tries)
		}
		r.status.Store(410)
		c.Advance(10 * time.Second)
		r.submit("good", 10)
		c.Advance(50 * time.Second)
		if tries, _ := r.counts(); tries != 2 || !r.await(0, 1, 0).Disabled || !r.warns("webhook ci") {
			t.Errorf("%d tries, or the webhook is not shown as disabled", tries)
		}
		r.status.Store(0)
		if _, err := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "ci", URL: r.url}); err != nil {
			t.Fatal(err)
		}
		if v := r.await(11, 0, 0); v.Disabled {
			t.Errorf("%+v", v)
		}
	})
}

// The wait for a free connection does not count towards the timeout.
func TestSlowReceiverGetsNoDuplicates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		r := newReceiver(c, api.NewWebhook{}, 0, func(http.ResponseWriter, *api.WebhookEvent) { c.Advance(8 * time.Second) })
		r.submit("good", 50)
		r.submit("good", 50)
		r.await(100, 0, 0)
		c.Advance(20 * time.Second)
		if tries, _ := r.counts(); tries != 100 {
			t.Errorf("%d deliveries", tries)
		}
	})
}

func TestRetriesBeforeFormat3(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format2 }}, func(t *testing.T, c *nodetest.Cluster) {
		r := newReceiver(c, api.NewWebhook{}, 500, nil)
		r.submit("bad", 1)
		r.submit("good", 100)
		r.await(100, 0, 0)
		c.Advance(time.Second)
		c.Nodes[0].Kill()
		r.status.Store(0)
		c.Nodes[0].Restart()
		r.await(101, 0, 0)
	})
}

func TestSecretRotation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		var signatures atomic.Int32
		url, _ := c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			signatures.Store(int32(len(strings.Fields(r.Header.Get("Webhook-Signature")))))
		}))
		put := func(secret string, overlap *int, want int32) api.Webhook {
			t.Helper()
			v, err := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "ci", URL: url, Action: "none", Secret: strings.Repeat(secret, 16), OverlapSeconds: overlap})
			if x, testErr := c.Admin.TestWebhook(t.Context(), "ci"); err != nil || !x.Delivered || signatures.Load() != want || v.OldSecretUntil.IsZero() != (want == 1) {
				t.Fatalf("%d signatures, want %d: %+v, %v, %v", signatures.Load(), want, v, err, testErr)
			}
			return v
		}
		if v := put("a", nil, 1); !strings.Contains(v.Warning, "whsec_") {
			t.Errorf("no warning for a secret without the prefix: %+v", v)
		}
		put("b", nil, 2)
		c.RotateKey()
		put("b", nil, 2)
		put("", new(0), 1)
		put("c", new(5), 2)
		c.Advance(6 * time.Second)
		put("", nil, 1)
		put("d", new(0), 1)
		put("e", nil, 2)
		url += "/other"
		put("", nil, 1)
	})
}

func TestPushSubscriptionsWithoutID(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, e := c.Nodes[0], c.NewReceiver()
		if _, err := n.AllowHost(t.Context(), e.Host.IP(), "ann"); err != nil {
			t.Fatal(err)
		}
		id := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		for _, path := range []string{"/a", "/b", "/a", "/b"} {
			if _, err := n.SetPush(t.Context(), api.Push{TaskID: id, URL: e.URL + path}); err != nil {
				t.Fatal(err)
			}
		}
		if list, err := n.Pushes(t.Context(), id); err != nil || len(list) != 2 {
			t.Errorf("%+v, %v", list, err)
		}
		c.Eventually("a notification with its own ID for each subscription", func() error {
			if got := e.Deliveries(); len(got) != 2 || got[0].Header.Get("Webhook-Id") == got[1].Header.Get("Webhook-Id") {
				return fmt.Errorf("%v", got)
			}
			return nil
		})
	})
}

func TestRetryAfterPausesOtherEvents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		r := newReceiver(c, api.NewWebhook{}, 429, func(w http.ResponseWriter, _ *api.WebhookEvent) { w.Header().Set("Retry-After", "20") })
		r.submit("bad", 1)
		r.await(0, 1, 0)
		r.submit("good", 10)
		c.Advance(15 * time.Second)
		if tries, _ := r.counts(); tries != 1 {
			t.Errorf("%d tries before Retry-After", tries)
		}
		c.Advance(30 * time.Second)
		r.submit("good", 1)
		c.Advance(2 * time.Second)
		if _, accepted := r.counts(); accepted != 11 {
			t.Errorf("%d accepted; an event that fails alone must not pause the others", accepted)
		}
	})
}

func TestEventIDsDifferBetweenClusters(t *testing.T) {
	seen := map[string]bool{}
	for range 2 {
		nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
			ids := make(chan string, 100)
			r := newReceiver(c, api.NewWebhook{}, 500, func(_ http.ResponseWriter, e *api.WebhookEvent) { ids <- e.ID })
			r.submit("bad", 1)
			first := <-ids
			if _, err := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "ci", URL: r.url, Action: "do", Replace: true}); err != nil {
				t.Fatal(err)
			}
			if again := <-ids; again != first || seen[first] {
				t.Errorf("%s was retried as %s; the other cluster sent %v", first, again, seen)
			}
			seen[first] = true
		})
	}
}

func TestEventIDSurvivesAnUpgrade(t *testing.T) {
	var format atomic.Uint32
	format.Store(3)
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, c *nodetest.Cluster) {
		r := newReceiver(c, api.NewWebhook{}, 500, func(_ http.ResponseWriter, e *api.WebhookEvent) {
			if want := fmt.Sprintf("%d-%d", e.Shard, e.Seq); e.ID != want {
				t.Errorf("ID %s; the earlier release sends %s", e.ID, want)
			}
		})
		r.submit("bad", 1)
		format.Store(4)
		c.Advance(20 * time.Second)
		if _, err := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "ci", URL: r.url}); err != nil {
			t.Fatal(err)
		}
		r.status.Store(0)
		r.await(1, 0, 0)
	})
}
