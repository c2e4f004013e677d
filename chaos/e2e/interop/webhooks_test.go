//go:build e2e

package interop

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// The standardwebhooks package verifies events, also during a rotation and after a redelivery.
func TestStandardWebhooks(t *testing.T) {
	needClients(t)
	c := start(t, proc.Config{Nodes: 1, Secure: true})
	var down atomic.Bool
	var last atomic.Pointer[string]
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		body, _ := io.ReadAll(r.Body)
		headers := map[string]string{}
		for name := range r.Header {
			headers[strings.ToLower(name)] = r.Header.Get(name)
		}
		b, _ := json.Marshal(map[string]any{"headers": headers, "body": string(body)})
		last.Store(new(string(b)))
	}))
	defer receiver.Close()
	add := func(flags ...string) (v api.Webhook) {
		if err := json.Unmarshal([]byte(c.admin(append([]string{"webhook", "add", "ci", receiver.URL, "--json"}, flags...)...)), &v); err != nil {
			t.Fatal(err)
		}
		return v
	}
	verify := func(secrets ...string) string {
		out, err := run(t, nil, "node", append([]string{clientsDir + "/verify.test.mjs", *last.Load()}, secrets...)...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	c.admin("webhook", "allow", "127.0.0.1")
	first := add("--event", "submit", "--retry-for", "1s").Secret
	down.Store(true)
	c.admin("submit", "build:it")
	var failed api.FailedEventList
	await(t, "a dead letter", func() error {
		if out := c.admin("webhook", "failed", "ci", "--json"); json.Unmarshal([]byte(out), &failed) != nil || len(failed.Events) != 1 || failed.Events[0].State != api.EventDead {
			return errors.New(out)
		}
		return nil
	})
	if out := c.admin("webhook", "list"); !strings.Contains(out, "1 dead") {
		t.Error(out)
	}
	id, second := failed.Events[0].ID, add("--rotate").Secret
	down.Store(false)
	c.admin("webhook", "redeliver", "ci", id)
	await(t, "the redelivery", func() error {
		if out := c.admin("webhook", "failed", "ci"); strings.Contains(out, id) {
			return errors.New(out)
		}
		return nil
	})
	if got := verify(first, second); got != id+" "+id {
		t.Errorf("during the rotation: %s", got)
	}

	const own = "an own secret, not base64"
	if _, errs, err := c.try(own, "webhook", "add", "ci", receiver.URL, "--secret", "@-", "--overlap", "0", socket(c.Nodes()[0])); err != nil || !strings.Contains(errs, "whsec_") {
		t.Fatal(err, errs)
	}
	c.admin("webhook", "test", "ci")
	if got := verify(second, "whsec_"+base64.StdEncoding.EncodeToString([]byte(own))); !strings.HasPrefix(got, "rejected 0-0-") {
		t.Errorf("after the rotation: %s", got)
	}
}
