package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

type localCmd struct {
	apiFlags `embed:""`
	Listen   string `default:"127.0.0.1:7799" help:"Loopback address to listen on."`
	Key      bool   `help:"Print the login's token and exit. Use it as a program's API key helper."`
	MCP      bool   `name:"mcp" help:"Run an MCP server on standard input and output, using the login's token."`
}

// Run proxies the cluster's API on loopback without TLS, for programs that cannot pin a CA by fingerprint.
// HTTP callers must send their own tokens. An MCP client on standard input gets the saved login's token,
// because that client runs as the user who owns the login.
func (c *localCmd) Run(ctx context.Context, con console) error {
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
		return relayMCP(ctx, con, cl, c.Token)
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
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(true)
	s := &http.Server{Handler: rejectCrossOrigin(newReverseProxy(cl.Relay(), (*httputil.ProxyRequest).SetXForwarded)), Protocols: p, ReadHeaderTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer stop()
	say(con.out, "proxying the cluster at http://%s until this command exits\n", l.Addr().String())
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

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
