package guarantees_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Events are delivered at least once, in order per task, despite a receiver outage and the loss of
// the sending node.
func TestWebhooks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, e := t.Context(), c.NewReceiver()
		c.Nodes[0].MustRegister("w", "do:it")
		if _, err := c.Nodes[0].PutWebhook(ctx, api.NewWebhook{Name: "ci", URL: e.URL, By: "ann"}); nodetest.Code(err) != "host_not_listed" {
			t.Fatalf("private address that is not on the allowlist: %v", err)
		}
		if _, err := c.Nodes[0].AllowHost(ctx, e.Host.IP(), "ann"); err != nil {
			t.Fatal(err)
		}
		var hook api.Webhook
		c.Eventually("the host is listed at the second node", func() (err error) {
			hook, err = c.Nodes[1].PutWebhook(ctx, api.NewWebhook{Name: "ci", URL: e.URL, Action: "do", Events: []string{"submit", "complete"}, By: "ann"})
			return err
		})
		if hook.Secret == "" || hook.Sealed {
			t.Errorf("%+v", hook)
		}
		if x, err := c.Nodes[2].TestWebhook(ctx, "ci"); err != nil || !x.Delivered {
			t.Errorf("%+v %v", x, err)
		}
		do := func(n *nodetest.Node) string {
			id := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
			if v := n.MustSettle("w", n.MustLease("w"), "complete"); v.Error != nil {
				t.Fatal(v.Error)
			}
			return id
		}
		heard := func(id string) func() error {
			return func() error {
				if got := deliveredVerbs(e, id); !slices.Equal(got, []string{"submit", "complete"}) {
					return fmt.Errorf("%s: %v", id, got)
				}
				return nil
			}
		}
		id := do(c.Nodes[0])
		c.Eventually("the events of a task", heard(id))
		checkSignatures(t, e, hook.Secret)

		e.Down.Store(true)
		id = do(c.Nodes[0])
		c.Eventually("the webhook to be reported as failing", func() error {
			list, err := c.Nodes[0].Webhooks(ctx)
			if err == nil && (len(list.Webhooks) != 1 || list.Webhooks[0].Failing == nil || !strings.Contains(list.Webhooks[0].Error, "503")) {
				err = fmt.Errorf("%+v", list)
			}
			return err
		})
		c.Leader(c.ShardOf(id)).Stop()
		left := c.Running()
		e.Down.Store(false)
		c.Eventually("delivery by another node", heard(id))

		if err := left[0].RemoveWebhook(ctx, "ci", "ann"); err != nil {
			t.Fatal(err)
		}
		if _, err := left[1].TestWebhook(ctx, "ci"); nodetest.Code(err) != "no_webhook" {
			t.Error(err)
		}
	})
}

// Invalid webhooks are rejected and change nothing.
func TestWebhookRefusals(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		e := c.NewReceiver()
		n, ctx := c.Nodes[0], api.WithCaller(t.Context(), api.Caller{Name: "ann", Known: api.KnownToken})
		if _, err := n.PutWebhook(ctx, api.NewWebhook{Name: "x", URL: e.URL}); nodetest.Code(err) != "host_not_listed" {
			t.Error(err)
		}
		if _, err := n.AllowHost(ctx, e.Host.IP(), "ann"); err != nil {
			t.Fatal(err)
		}
		for what, x := range map[string]struct {
			in   api.NewWebhook
			want string
		}{
			"no name":          {api.NewWebhook{URL: e.URL}, "invalid_webhook"},
			"a path as name":   {api.NewWebhook{Name: "a/b", URL: e.URL}, "invalid_webhook"},
			"no address":       {api.NewWebhook{Name: "x"}, "invalid_webhook"},
			"a short secret":   {api.NewWebhook{Name: "x", URL: e.URL, Secret: "short"}, "invalid_webhook"},
			"no base64":        {api.NewWebhook{Name: "x", URL: e.URL, Secret: "whsec_???????????????"}, "invalid_webhook"},
			"no such state":    {api.NewWebhook{Name: "x", URL: e.URL, States: []string{"done"}}, "unknown_state"},
			"no such event":    {api.NewWebhook{Name: "x", URL: e.URL, Events: []string{"completed"}}, "invalid_webhook"}, // the event is named complete
			"a nameless fleet": {api.NewWebhook{Name: "x", URL: e.URL, FleetID: "a\nb"}, "invalid_webhook"},
		} {
			if _, err := n.PutWebhook(ctx, x.in); nodetest.Code(err) != x.want {
				t.Errorf("%s: %v, want %s", what, err, x.want)
			}
		}
		for _, host := range []string{"", "*", "*.org", "*.127.0.0.1", "a b", e.URL, strings.TrimPrefix(e.URL, "http://")} {
			if _, err := n.AllowHost(ctx, host, "ann"); nodetest.Code(err) != "invalid_webhook" {
				t.Errorf("host %q: %v", host, err)
			}
		}
		checkRedirectIsNotFollowed(ctx, c, e)
		list, err := n.Webhooks(ctx)
		if err != nil || len(list.Webhooks) > 0 || len(list.Hosts) != 1 {
			t.Errorf("%+v %v", list, err)
		}
		made, err := n.PutWebhook(ctx, api.NewWebhook{Name: "x", URL: e.URL, Secret: "a secret of sixteen"})
		if err != nil || made.Secret != "" || !made.Sealed {
			t.Errorf("%+v %v", made, err)
		}
		c.RotateKey() // must re-encrypt the secret
		if x, err := n.TestWebhook(ctx, "x"); err != nil || !x.Delivered {
			t.Errorf("%+v %v", x, err)
		}
		checkSignatures(t, e, "a secret of sixteen")
	})
}

// deliveredVerbs returns the verbs of a task's events in order of arrival, without duplicates.
func deliveredVerbs(r *nodetest.Receiver, task string) (verbs []string) {
	seen := map[string]bool{}
	for _, d := range r.Deliveries() {
		if id := d.At("event_id"); d.At("task_id") == task && !seen[id] {
			seen[id] = true
			verbs = append(verbs, d.At("verb"))
		}
	}
	return verbs
}

// checkSignatures verifies all deliveries as documented.
func checkSignatures(t *testing.T, r *nodetest.Receiver, secret string) {
	t.Helper()
	key := []byte(secret)
	if s, ok := strings.CutPrefix(secret, "whsec_"); ok {
		var err error
		if key, err = base64.StdEncoding.DecodeString(s); err != nil {
			t.Fatal(err)
		}
	}
	for i, d := range r.Deliveries() {
		h, m := d.Header, hmac.New(sha256.New, key)
		io.WriteString(m, h.Get("Webhook-Id")+"."+h.Get("Webhook-Timestamp")+"."+d.Body)
		if want := "v1," + base64.StdEncoding.EncodeToString(m.Sum(nil)); h.Get("Webhook-Signature") != want || h.Get("Webhook-Id") != d.At("event_id") {
			t.Errorf("event %d: %v, want %s", i, h, want)
		}
	}
}

func checkRedirectIsNotFollowed(ctx context.Context, c *nodetest.Cluster, target *nodetest.Receiver) {
	t, n := c.T(), c.Nodes[0]
	away := target.Host.Serve(http.RedirectHandler(target.URL, http.StatusTemporaryRedirect))
	if _, err := n.PutWebhook(ctx, api.NewWebhook{Name: "away", URL: away, Action: "none"}); err != nil {
		t.Fatal(err)
	}
	if x, err := n.TestWebhook(ctx, "away"); err != nil || x.Delivered || x.Status != http.StatusTemporaryRedirect {
		t.Errorf("%+v %v", x, err)
	}
	if err := n.RemoveWebhook(ctx, "away", "ann"); err != nil {
		t.Error(err)
	}
	if got := target.Deliveries(); len(got) > 0 {
		t.Errorf("a redirect was followed: %v", got)
	}
}
