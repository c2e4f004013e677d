package nodetest

import (
	"cmp"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/memnet"
)

// Host is a machine on the cluster's network.
type Host struct {
	*memnet.Host
	c *Cluster
}

// NewHost adds a machine for clients or mock servers.
func (c *Cluster) NewHost() *Host { return &Host{c.Net.NewHost(), c} }

// Client returns a client on a new host; see [Host.Client].
func (c *Cluster) Client(cfg client.Config) *client.Client {
	c.t.Helper()
	return c.NewHost().Client(cfg)
}

// Client returns a client on this host. URLs default to all nodes; in a secure
// cluster, TLS and Token default to the administrator's.
func (h *Host) Client(cfg client.Config) *client.Client {
	h.c.t.Helper()
	if len(cfg.URLs) == 0 {
		cfg.URLs = h.c.URLs()
	}
	cfg.Dial, cfg.TLS, cfg.Token = h.Dial, cmp.Or(cfg.TLS, h.c.TLS), cmp.Or(cfg.Token, h.c.AdminToken)
	cl, err := client.New(cfg)
	h.c.check(err)
	return cl
}

// HTTP returns an HTTP/1.1 client on this host. It trusts the cluster's CA and
// sends no token.
func (h *Host) HTTP() *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: h.Dial, TLSClientConfig: h.c.TLS.Clone()}}
}

// Serve runs an HTTP server on this host until the test ends, and returns its URL.
func (h *Host) Serve(handler http.Handler) string {
	h.c.t.Helper()
	l, err := h.Listen("tcp", ":0")
	h.c.check(err)
	go func() { _ = http.Serve(l, handler) }() // ends with the network; the bubble waits for it
	return "http://" + l.Addr().String()
}

// Mock serves handler on a new host, and adds that host to the allowlist for
// webhooks and remote agents.
func (c *Cluster) Mock(handler http.Handler) (url string, h *Host) {
	c.t.Helper()
	h = c.NewHost()
	_, err := c.Leader(0).AllowHost(c.t.Context(), h.IP(), "nodetest")
	c.check(err)
	c.Advance(time.Second) // followers check their local copy of the allowlist
	return h.Serve(handler), h
}
