//go:build e2e

package e2etest_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/proxy"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/testhook"
)

// upstream starts a mock API on loopback that echoes requests and simulates faults.
func upstream(t *testing.T) *httptest.Server {
	t.Helper()
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect to another origin was followed") }))
	t.Cleanup(elsewhere.Close)
	mux := http.NewServeMux()
	mux.HandleFunc("/repos/", func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s%s by %q of %d with %q and %q, %s", r.Method, r.Host, r.RequestURI, r.Header["Authorization"], len(r.Header), r.Header.Values("X-Api-Key"), r.Header.Get("X-Kept"), b)
	})
	mux.HandleFunc("/repos/echo", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Echo", r.Header.Get("Authorization"))
		w.Header().Set("Set-Cookie", "session=1")
		auth := r.Header.Get("Authorization")
		io.WriteString(w, "you sent "+auth[:20])
		_ = http.NewResponseController(w).Flush()
		io.WriteString(w, auth[20:]+" to me")
	})
	mux.HandleFunc("/repos/events", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		in := bufio.NewReader(r.Body)
		_ = http.NewResponseController(w).EnableFullDuplex()
		for {
			line, err := in.ReadString('\n')
			if err != nil {
				return
			}
			fmt.Fprintf(w, "data: %s\n", line)
			_ = http.NewResponseController(w).Flush()
		}
	})
	mux.HandleFunc("/repos/hangs", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mux.HandleFunc("/repos/stops", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "half")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/repos/breaks", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, "half")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	mux.HandleFunc("/repos/endless", func(w http.ResponseWriter, r *http.Request) {
		for b := make([]byte, 64<<10); r.Context().Err() == nil; {
			if _, err := w.Write(b); err != nil {
				return
			}
		}
	})
	mux.HandleFunc("/repos/moved", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/repos/there?a=1", http.StatusFound)
	})
	mux.HandleFunc("/repos/away", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, elsewhere.URL+"/?token="+r.Header.Get("Authorization"), http.StatusTemporaryRedirect)
	})
	mux.HandleFunc("/repos/upgrade", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Upgrade", "websocket")
		w.Header().Set("Connection", "Upgrade")
		w.WriteHeader(http.StatusSwitchingProtocols)
	})
	s := httptest.NewUnstartedServer(mux)
	s.Config.ErrorLog = nil
	s.Start()
	t.Cleanup(s.Close)
	return s
}

// While an agent holds a task, it can call an API through any node with a secret that it never
// sees. Other callers and other destinations are rejected.
func TestCallsWithCredentials(t *testing.T) {
	t.Parallel()
	key := node.NewClusterKey()
	c := &realtime.SecureCluster{Cluster: realtime.Start(t, 3, func(cfg *node.Config) {
		cfg.ClusterKey = key
		testhook.Of(cfg).Proxy = proxy.Config{ResponseTimeout: 2 * time.Second, ChunkTimeout: time.Second, MaxCallBytes: 8 << 20}
	})}
	c.AwaitAPIAddrs()
	c.Admin = c.Socket(0)
	ctx, up := t.Context(), upstream(t)
	in := github(up.URL)
	in.Allow, in.FleetID = []string{"* /repos/**"}, "prod"
	if _, err := c.Admin.PutCredential(ctx, in); err != nil {
		t.Fatal(err)
	}
	_, tok := c.As(0, api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"b*"}})
	web := https(c, 2)
	const at = "/v1/proxy/github"
	if status, b := web.ask(t, "GET", at+"/repos/a", tok.Token, ""); status != 403 || !strings.Contains(b, "credential_not_yours") {
		t.Errorf("without a task: %d %s", status, b)
	}
	c.Register(c.Nodes[0], "b1", "do:it")
	id := c.Submit(c.Nodes[1], api.TaskSpec{Action: "do", Target: "it", FleetID: "prod"})
	l := c.Lease(c.Nodes[0], "b1", 30)
	host := strings.TrimPrefix(up.URL, "http://")

	if status, b := web.ask(t, "POST", at+"/repos/a%20b?q=1", tok.Token, "hello", "X-Kept", "yes", "X-Secret", tok.Token, "Connection", "X-Kept2", "X-Kept2", "no", "Cookie", "a=b",
		"X-HTTP-Method-Override", "DELETE", "X-Forwarded-Host", "other"); status != 200 ||
		!strings.HasPrefix(b, `POST `+host+`/repos/a%20b?q=1 by ["Bearer ******`) || !strings.Contains(b, `with [] and "yes", hello`) {
		t.Errorf("%d %s", status, b)
	}
	if status, b := web.ask(t, "GET", at+"/repos/a", "", "", "X-Api-Key", tok.Token); status != 200 || !strings.Contains(b, "with []") {
		t.Errorf("with the token as a key: %d %s", status, b)
	}
	checkDuplexStreaming(c, web, tok.Token)
	for path, want := range map[string]string{
		"/repos/echo": "you sent Bearer ********************************* to me", "/repos/hangs": "upstream_timeout", "/repos/stops": "half (cut", "/repos/breaks": "upstream_failed",
		"/repos/away": "upstream_redirect_refused", "/repos/upgrade": "upstream_failed", "/repos/../admin": "unclear_path", "/repos/%2e%2e/admin": "unclear_path",
		"/repos/..%2fadmin": "unclear_path", "/repos/%252e%252e/x": "unclear_path", "/repos//x": "unclear_path", "/repos/..;/x": "unclear_path", "/admin": "call_not_allowed",
		"/repos/moved": "", "": "call_not_allowed",
	} {
		_, b := web.ask(t, "GET", at+path, tok.Token, "")
		if !strings.Contains(b, want) || strings.Contains(b, upstreamSecret[:12]) {
			t.Errorf("%s: %s, want %s", path, b, want)
		}
	}
	checkRejectedCalls(c, web, tok.Token)
	if v := c.Settle(c.Nodes[0], "b1", l, "complete"); v.Error != nil {
		t.Fatal(v.Error)
	}
	c.Eventually("proxy access to end with the task", func() error {
		if status, _ := web.ask(t, "GET", at+"/repos/a", tok.Token, ""); status != 403 {
			return fmt.Errorf("%d", status)
		}
		return nil
	})
	c.Eventually("the audit record of the call", func() error {
		page, err := c.Admin.Audit(ctx, api.AuditFilter{TaskID: id, Verb: "credential_use", Shard: -1})
		if err != nil {
			return err
		}
		for _, r := range page.Records {
			if r.AgentID == "b1" && r.Actor == "builders" && r.Detail == "github: 200 for POST /repos/a%20b" {
				return nil
			}
		}
		return fmt.Errorf("%d records: %+v", len(page.Records), page.Records)
	})
}

// checkDuplexStreaming checks that the proxy streams request and response bodies concurrently.
func checkDuplexStreaming(c *realtime.SecureCluster, web *caller, token string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 30*time.Second)
	defer cancel()
	body, out := io.Pipe()
	r, err := http.NewRequestWithContext(ctx, "POST", web.base+"/v1/proxy/github/repos/events", body)
	if err != nil {
		c.T.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	defer out.Close()
	go io.WriteString(out, "one\n") //nolint:errcheck // the answer shows it
	resp, err := web.Do(r)
	if err != nil {
		c.T.Fatal(err)
	}
	defer resp.Body.Close()
	in := bufio.NewReader(resp.Body)
	for _, want := range []string{"one", "two", "three"} {
		if want != "one" {
			if _, err := io.WriteString(out, want+"\n"); err != nil {
				c.T.Fatal(err)
			}
		}
		if line, err := in.ReadString('\n'); err != nil || line != "data: "+want+"\n" {
			c.T.Fatalf("%q, %v", line, err)
		}
		if _, err := in.ReadString('\n'); err != nil {
			c.T.Fatal(err)
		}
	}
	out.Close()
}

// checkRejectedCalls checks that unauthorized callers and oversized bodies are rejected.
func checkRejectedCalls(c *realtime.SecureCluster, web *caller, token string) {
	c.T.Helper()
	_, other := c.As(0, api.NewToken{Name: "writers", Roles: []string{api.RoleAgent}, Agents: []string{"w*"}})
	_, viewer := c.As(0, api.NewToken{Name: "ann", Roles: []string{api.RoleViewer}})
	for what, x := range map[string]struct {
		token  string
		header []string
		want   string
	}{"nobody": {"", nil, "token_missing"}, "a wrong token": {"qrt_x", nil, "token_refused"}, "another's agent": {other.Token, nil, "credential_not_yours"},
		"who pretends": {other.Token, []string{"X-Quorate-Agent", "b1"}, "agent_not_yours"}, "a viewer": {viewer.Token, nil, "role_missing"},
		"another task": {token, []string{"X-Quorate-Task", "t000000000000000000000000"}, "credential_not_yours"}} {
		if _, b := web.ask(c.T, "GET", "/v1/proxy/github/repos/a", x.token, "", x.header...); !strings.Contains(b, x.want) {
			c.T.Errorf("%s: %s, want %s", what, b, x.want)
		}
	}
	if _, b := web.ask(c.T, "GET", "/v1/proxy/none/repos/a", token, ""); !strings.Contains(b, "credential_not_found") {
		c.T.Errorf("no credential: %s", b)
	}
	if status, b := web.ask(c.T, "GET", "/v1/proxy/github/repos/endless", token, ""); status != 200 || len(b) > 9<<20 || !strings.Contains(b[max(len(b)-100, 0):], "cut") {
		c.T.Errorf("endless response: %d, %d bytes", status, len(b))
	}
	r, err := http.NewRequestWithContext(c.T.Context(), "POST", web.base+"/v1/proxy/github/repos/a", io.MultiReader(bytes.NewReader(make([]byte, 9<<20)), strings.NewReader("x")))
	if err != nil {
		c.T.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	resp, err := web.Do(r)
	if err == nil {
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusRequestEntityTooLarge {
			err = errors.New(resp.Status)
		}
	}
	if err != nil {
		c.T.Errorf("oversized request body: %v", err)
	}
}
