//go:build quorate_slim

// Package clustertest_test runs slim nodes in this process, alone and beside a full node in another
// process. Run it with `make test-slim`.
package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

const celPack = `pack: limits
version: "1"
rules:
  - id: small
    trigger: {verbs: ["pay:*"]}
    validations: [{cel: task.input.amount < 100}]
    message: the amount is too large
`

var (
	plainPack = strings.Replace(celPack, "{cel: task.input.amount < 100}", "{field: input.amount, less_than: 100}", 1)
	receipt   = api.Gate{Schema: json.RawMessage(`{"required":["paid"]}`), Expression: "result.paid == input.amount"}
)

func edge(t *testing.T) node.Config {
	cfg := node.Edge()
	cfg.DataDir, cfg.BootstrapExpect, cfg.Logger = t.TempDir(), 1, slog.New(slog.DiscardHandler)
	cfg.APIAddr, cfg.PeerAddr, cfg.GossipAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	return cfg
}

func open(t *testing.T, cfg node.Config) *node.Node {
	t.Helper()
	n, err := node.Open(cfg)
	must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func codeOf(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok && e != nil {
		return e.Code
	} else if err != nil && !ok {
		return err.Error()
	}
	return ""
}

func wantCode(t *testing.T, what string, err error, code string) {
	t.Helper()
	if codeOf(err) != code {
		t.Fatalf("%s: got %v, want the code %q", what, err, code)
	}
}

// eventually retries check until it succeeds.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for err := check(); err != nil; err = check() {
		select {
		case <-ctx.Done():
			t.Fatal(err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func payment(amount int) api.TaskSpec {
	input, _ := json.Marshal(map[string]int{"amount": amount}) // cannot fail
	return api.TaskSpec{Action: "pay", Target: "invoice", Input: input, LeaseSeconds: 600}
}

func submit(t *testing.T, n *node.Node, spec api.TaskSpec) (id string, err error) {
	v, err := n.Submit(t.Context(), []api.TaskSpec{spec}, "test")
	if err != nil {
		return "", err
	} else if v[0].Error != nil {
		return "", v[0].Error
	}
	return v[0].TaskID, nil
}

func doctorSays(t *testing.T, n *node.Node, status, detail string) error {
	d, err := n.Doctor(t.Context())
	for _, c := range d.Checks {
		if c.Name == "slim build" && c.Status == status && strings.Contains(c.Detail, detail) {
			return nil
		}
	}
	report, _ := json.Marshal(d.Checks) // cannot fail
	return errors.Join(err, errors.New("want the slim check "+status+", got "+string(report)))
}

func TestSlimNodeRefusesOmittedFeatures(t *testing.T) {
	t.Parallel()
	ctx, cfg := t.Context(), edge(t)
	withOIDC := cfg
	withOIDC.OIDCIssuer, withOIDC.OIDCClient = "https://login.invalid", "console"
	if _, err := node.Open(withOIDC); err == nil || !strings.Contains(err.Error(), "quorate_slim") {
		t.Fatalf("OIDC settings: %v", err)
	}
	n := open(t, cfg)
	must(t, n.AwaitReady(ctx))
	for _, route := range []string{"POST /mcp", "POST /a2a", "GET /.well-known/agent-card.json", "GET /", "GET /ui/tasks", "GET /wwa/v1/health"} {
		method, path, _ := strings.Cut(route, " ")
		req, err := http.NewRequestWithContext(ctx, method, "http://"+n.APIAddr()+path, nil)
		must(t, err)
		resp, err := http.DefaultClient.Do(req)
		must(t, err)
		body, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil || resp.StatusCode != http.StatusNotImplemented || !strings.Contains(string(body), "not_in_build") {
			t.Errorf("%s: %d %s %v", route, resp.StatusCode, body, err)
		}
	}
	_, err := n.PutPack(ctx, api.PackText{Text: celPack})
	wantCode(t, "a pack with CEL", err, "not_in_build")
	for _, gate := range []api.Gate{{Schema: receipt.Schema}, {Expression: receipt.Expression}} {
		_, err = n.PutGate(ctx, api.NamedGate{Name: "receipt", Gate: gate})
		wantCode(t, "a cluster gate", err, "not_in_build")
		spec := payment(1)
		spec.Gate, _ = json.Marshal(gate) // cannot fail
		_, err = submit(t, n, spec)
		wantCode(t, "a task's gate", err, "not_in_build")
	}

	p, err := n.PutPack(ctx, api.PackText{Text: plainPack})
	must(t, err)
	_, err = n.BindFleet(ctx, api.FleetPacks{FleetID: api.DefaultFleet, Packs: []string{p.Name}})
	must(t, err)
	_, err = submit(t, n, payment(500))
	wantCode(t, "a violation of a rule without CEL", err, "rule_violated")
	_, err = submit(t, n, payment(5))
	must(t, errors.Join(err, doctorSays(t, n, "ok", "no bound rule pack")))
}
