//go:build e2e

package interop

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
)

// A node reaches an allowlisted name through the egress proxy in its environment. A stream on that path, and
// through quorate local, outlasts the node's SIGTERM.
func TestEgressProxyAndShutdown(t *testing.T) {
	stopping := make(chan struct{})
	finish := sync.OnceFunc(func() { close(stopping) })
	egress := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // it responds in place of the destination
		io.WriteString(w, r.RequestURI)
		if http.NewResponseController(w).Flush(); r.URL.Path == "/stream" {
			<-stopping
			io.WriteString(w, " ends")
		}
	}))
	defer egress.Close()
	defer finish()
	c := start(t, proc.Config{Nodes: 1, Secure: true, Env: []string{"HTTP_PROXY=" + egress.URL, "NO_PROXY=", "no_proxy="}})
	n := c.Nodes()[0]
	put := []string{"credential", "put", "origin", "--origin", "http://service.test", "--header", "X-Key: @-", "--allow", "GET /**", "--while", "registered", socket(n)}
	if _, errs, err := c.try(originSecret, put...); err == nil || !strings.Contains(errs, "webhook allow service.test") {
		t.Fatalf("without the allowlist: %v: %s", err, errs)
	}
	c.admin("webhook", "allow", "service.test")
	if _, errs, err := c.try(originSecret, put...); err != nil {
		t.Fatal(err, errs)
	}
	c.admin("webhook", "add", "ci", "http://service.test/hook", "--action", "none")
	c.admin("webhook", "test", "ci")

	token := strings.TrimSpace(c.admin("token", "create", "--name", "bot", "--role", "agent", "--agent", "bot"))
	resp, err := http.Get("http://bot:" + token + "@" + c.local() + "/v1/proxy/origin/stream")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	stopped := make(chan error, 1)
	go func() { stopped <- n.Stop(t.Context()) }()
	await(t, "the drain", func() error {
		if !strings.Contains(string(proc.LogTail(n.Log(), 1<<20)), "waiting for proxied calls") {
			return errors.New("not in the log")
		}
		return nil
	})
	finish()
	if got, err := io.ReadAll(resp.Body); string(got) != "http://service.test/stream ends" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	await(t, "the call's record", func() error {
		if out, errs, _ := c.try("", "ledger", "log", "--verb", "credential_use", "--json", socket(n)); !strings.Contains(out, "GET /stream") {
			return errors.New(out + errs)
		}
		return nil
	})
}
