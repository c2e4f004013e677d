package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type localCmd struct {
	apiFlags `embed:""`
	Listen   string `default:"127.0.0.1:7799" help:"Loopback address to listen on."`
	Key      bool   `help:"Print the login's token and exit. Use it as a program's API key helper."`
	MCP      bool   `name:"mcp" help:"Run an MCP server on standard input and output, using the login's token."`

	CallDrain time.Duration `default:"1m" help:"How long proxied calls in progress may run after SIGTERM or Ctrl-C."`
}

// Help returns the details that --help prints.
func (*localCmd) Help() string {
	return `The proxy needs a login or token of its own, and callers send their own
tokens. The proxy fails over when a node goes down, loses its quorum or does
not respond for 10 seconds, and learns of new nodes within 30 seconds. It
never repeats a write that may have reached a node; the caller's retry goes to
another node. It hides the nodes' addresses from its callers, so that they
keep using the proxy.`
}

// Run proxies the cluster's API on loopback without TLS, for programs that cannot pin a CA by fingerprint.
// HTTP callers must send their own tokens. An MCP client on standard input gets the saved login's token,
// because that client runs as the user who owns the login.
func (c *localCmd) Run(ctx context.Context, con console) error {
	task := c.joinRunner()
	if c.Key {
		if c.Token == "" {
			return usageError{errors.New("this login has no token")}
		}
		return say(con.out, "%s\n", c.Token)
	}
	addr, err := logins.LoopbackAddress(c.Listen, 7799)
	if err != nil {
		return usageError{fmt.Errorf("--listen %w", err)}
	}
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, err := cl.Tasks(ctx, api.TaskFilter{Limit: 1}); err != nil { // also discovers the other nodes
		return err
	}
	if c.MCP {
		defer refreshNodes(ctx, cl)()
		return relayMCP(ctx, con, cl, c.Token, task)
	}
	if c.bySocket() { // proxying the admin socket would give every local program admin rights
		x, err := logins.PublicEndpoints(ctx, cl)
		if err != nil {
			return err
		}
		c.API, c.TLSCA = x.API, x.Authority
		if cl, err = c.client(); err != nil {
			return err
		}
		defer cl.Close()
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	defer refreshNodes(ctx, cl)()
	say(con.out, "proxying the cluster at http://%s until this command exits\n", l.Addr().String())
	return serveLocal(ctx, l, rejectCrossOrigin(newReverseProxy(cl.Relay(), (*httputil.ProxyRequest).SetXForwarded)), c.CallDrain)
}

// serveLocal serves h until ctx is done. It then gives calls through the credential proxy the time drain
// to finish, and aborts all other requests.
func serveLocal(ctx context.Context, l net.Listener, h http.Handler, drain time.Duration) error {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(true)
	s := &http.Server{Protocols: p, ReadHeaderTimeout: 10 * time.Second}
	var calls sync.RWMutex // each proxied call holds it for reading
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/proxy/") {
			if !calls.TryRLock() {
				w.Header().Set("Connection", "close")
				refuse(w, api.Errorf(http.StatusServiceUnavailable, 5, "draining", api.RetryLater, "quorate local is shutting down").WithHint("start it again, then retry"))
				return
			}
			defer calls.RUnlock()
		}
		h.ServeHTTP(w, r)
	})
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	select {
	case err := <-served:
		return err
	case <-ctx.Done():
	}
	_ = l.Close()
	limit := time.AfterFunc(drain, func() { _ = s.Close() })
	defer limit.Stop()
	calls.Lock()
	defer calls.Unlock()
	// A handler returns before the end of its response is sent. Event streams never end, so the wait is short.
	flush, cancel := context.WithTimeout(context.Background(), localFlushTimeout)
	defer cancel()
	_ = s.Shutdown(flush)
	_ = s.Close()
	return nil
}

const localFlushTimeout = 500 * time.Millisecond

// rejectCrossOrigin rejects cross-origin browser requests and DNS rebinding attacks.
func rejectCrossOrigin(next http.Handler) http.Handler {
	foreign := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if foreign.Check(r) != nil || host != "localhost" && net.ParseIP(host) == nil {
			refuse(w, api.Errorf(http.StatusForbidden, 2, "foreign_host", api.RetryNo, "this address serves local programs only; requests from other websites are rejected").WithHint("use localhost or 127.0.0.1"))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// bySocket reports whether the command connects through a node's admin socket.
func (f *apiFlags) bySocket() bool { return strings.HasPrefix(f.API[0], "unix:") }

// nodeListInterval is how often a proxy refreshes its node list.
const nodeListInterval = 30 * time.Second

// refreshNodes keeps cl's node list current until stop is called. Proxied requests do not refresh the list,
// so without this a proxy could not reach the cluster after all its nodes were replaced.
func refreshNodes(ctx context.Context, cl *client.Client) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctxtime.Sleep(ctx, nodeListInterval) {
			_, _ = cl.Tasks(api.WithStale(ctx), api.TaskFilter{Limit: 1}) // on failure, the next round tries again
		}
	})
	return func() { cancel(); wg.Wait() }
}

// newReverseProxy returns a reverse proxy to the cluster. It reports connection failures in the API's error
// format.
func newReverseProxy(to http.RoundTripper, rewrite func(*httputil.ProxyRequest)) http.Handler {
	return &httputil.ReverseProxy{Rewrite: rewrite, FlushInterval: -1, Transport: to, ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
		if r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // the caller disconnected; returning would send an empty 200
		}
		refuse(w, api.Errorf(http.StatusServiceUnavailable, 2, "no_answer", api.RetrySameKey, "%v", err).WithHint("run `quorate status` to see which nodes are up"))
	}}
}

// refuse writes e as a problem+json response.
func refuse(w http.ResponseWriter, e *api.Error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(e.Status)
	_ = json.NewEncoder(w).Encode(e) // fails only if the caller disconnected
}
