package node

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

// secureCluster is a cluster with a cluster key, whose callers need tokens.
type secureCluster struct {
	*testCluster
	admin *client.Client // uses the first node's admin socket
}

func startSecureCluster(t *testing.T, count int) *secureCluster {
	t.Helper()
	key := NewClusterKey()
	c := startCluster(t, count, func(cfg *Config) {
		cfg.ClusterKey = key
		if count == 1 {
			single(cfg)
		}
	})
	c.awaitAPIAddrs()
	g := &secureCluster{testCluster: c}
	g.admin = g.socket(0)
	return g
}

// socket returns a client of node i's admin socket.
func (c *secureCluster) socket(i int) *client.Client {
	c.t.Helper()
	cl, err := client.New(client.Config{URLs: []string{"unix:" + filepath.Join(c.nodes[i].cfg.DataDir, socketFile)}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// as creates a token and returns a client of node i that uses it.
func (c *secureCluster) as(i int, want api.NewToken) (*client.Client, api.Token) {
	c.t.Helper()
	x, err := c.admin.CreateToken(c.t.Context(), want)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.with(i, x.Token), x
}

func (c *secureCluster) with(i int, token string) *client.Client {
	c.t.Helper()
	conf, err := authority.Pin(c.nodes[i].cfg.ring.Authority())
	if err != nil {
		c.t.Fatal(err)
	}
	cl, err := client.New(client.Config{URLs: []string{"https://" + c.nodes[i].APIAddr()}, TLS: conf, Token: token, Patience: 5 * time.Second})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

var inPath = regexp.MustCompile(`\{[a-z]+\}`)

// Every operation rejects requests without a token, and admits exactly the roles that it permits.
func TestEveryOperationChecksItsToken(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 1)
	conf, err := authority.Pin(c.nodes[0].cfg.ring.Authority())
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	defer web.CloseIdleConnections()
	ask := func(o *ops.Operation, token string) (status int, body string) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, o.Method, "https://"+c.nodes[0].APIAddr()+inPath.ReplaceAllString(o.Path, "none"), strings.NewReader("?"))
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
		x, err := c.admin.CreateToken(t.Context(), api.NewToken{Name: role, Roles: []string{role}})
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
