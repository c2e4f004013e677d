//go:build e2e

package e2etest_test

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

var inPath = regexp.MustCompile(`\{[a-z]+\}`)

// Every operation rejects requests without a token, and admits exactly the roles that it permits.
func TestEveryOperationChecksItsToken(t *testing.T) {
	t.Parallel()
	c := realtime.StartSecure(t, 1)
	conf, err := authority.Pin(realtime.RingOf(c.Nodes[0]).Authority())
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	defer web.CloseIdleConnections()
	ask := func(o *ops.Operation, token string) (status int, body string) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, o.Method, "https://"+c.Nodes[0].APIAddr()+inPath.ReplaceAllString(o.Path, "none"), strings.NewReader("?"))
		if err != nil {
			t.Fatal(err)
		}
		if r.Header.Set(api.NodesHeader, "?"); token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := web.Do(r)
		if err != nil {
			t.Fatal(o.Name, err)
		}
		defer resp.Body.Close()
		if resp.StatusCode == http.StatusUnauthorized && resp.Header.Get(api.NodesHeader) != "" {
			t.Errorf("%s reveals node addresses without authentication", o.Name)
		}
		b, _ := io.ReadAll(io.LimitReader(resp.Body, 1000)) // limited, because a stream may not end
		return resp.StatusCode, string(b)
	}
	tokens := map[string]string{}
	for _, role := range ops.Roles() {
		x, err := c.Admin.CreateToken(t.Context(), api.NewToken{Name: role, Roles: []string{role}})
		if err != nil {
			t.Fatal(err)
		}
		tokens[role] = x.Token
	}
	// The metrics come first, because a later operation closes a fleet.
	table := append([]ops.Operation{{Name: "read_metrics", Method: "GET", Path: "/metrics", Scope: ops.View}}, catalog.New(nil).All...)
	for i := range table {
		o := &table[i]
		if o.Name == "events" {
			o.Path += "?from=none" // an invalid position ends the stream
		}
		if status, body := ask(o, ""); status != http.StatusUnauthorized {
			t.Errorf("%s without a token: %d %s", o.Name, status, body)
		}
		for role, token := range tokens {
			may := ops.Authorize(&api.Caller{Roles: []string{role}}, o) == nil
			if may && slices.Contains([]string{"audit_checkpoint", "verify_ledger", "archive_records"}, o.Name) {
				continue // slow, and covered by other tests
			}
			if status, body := ask(o, token); (status != http.StatusForbidden) != may {
				t.Errorf("%s by %s: %d %s", o.Name, role, status, body)
			}
		}
	}
	for _, path := range []string{"/healthz", "/readyz", "/openapi.json", "/llms.txt"} {
		if status, body := ask(&ops.Operation{Method: "GET", Path: path}, ""); status != http.StatusOK {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
}
