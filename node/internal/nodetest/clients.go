package nodetest

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// The clients in this file share one host, and so one source address.

// T returns the test that runs in the cluster's bubble.
func (c *Cluster) T() *testing.T { return c.t }

// ClientOf returns a client that starts with the given nodes and acts as "test".
func (c *Cluster) ClientOf(nodes ...*Node) *client.Client {
	c.t.Helper()
	cfg := client.Config{Actor: "test"}
	for _, n := range nodes {
		cfg.URLs = append(cfg.URLs, n.URL)
	}
	return c.clientHost().Client(cfg)
}

// ClientWith returns a client that starts with this node and sends a token.
func (n *Node) ClientWith(token string) *client.Client {
	n.c.t.Helper()
	return n.c.clientHost().Client(client.Config{URLs: []string{n.URL}, Token: token})
}

// ClientAs creates a token and returns it with a client that sends it.
func (n *Node) ClientAs(want api.NewToken) (*client.Client, api.Token) {
	n.c.t.Helper()
	token, err := n.c.Admin.CreateToken(n.c.t.Context(), want)
	n.c.check(err)
	return n.ClientWith(token.Token), token
}

// StartWorker runs a worker until the test ends or stop is called. stop waits
// for the worker and returns its error.
func (c *Cluster) StartWorker(cl *client.Client, cfg client.WorkConfig) (stop func() error) {
	ctx, cancel := context.WithCancel(c.t.Context())
	ended := make(chan error, 1)
	c.workers.Go(func() { ended <- cl.WorkWith(ctx, cfg) })
	return sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
}

// HTTP returns an HTTP client that sends a token, unless it is empty.
func (c *Cluster) HTTP(token string) *http.Client {
	return &http.Client{Transport: bearer{c.clientHost().HTTP().Transport, token}}
}

// BusyTransport returns an administrator's transport for many concurrent requests. It keeps its idle connections, whose
// TLS handshakes would cost more than the requests.
func (c *Cluster) BusyTransport() http.RoundTripper {
	transport := c.clientHost().HTTP().Transport.(*http.Transport)
	transport.MaxIdleConnsPerHost = 64
	return bearer{transport, c.AdminToken}
}

type bearer struct {
	next  http.RoundTripper
	token string
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}

// Fetch sends an HTTP request to the node and returns the response's status and
// body. The token may be empty, and header holds name-value pairs.
func (n *Node) Fetch(method, path, token, body string, header ...string) (status int, response string) {
	n.c.t.Helper()
	req, err := http.NewRequestWithContext(n.c.t.Context(), method, n.URL+path, strings.NewReader(body))
	n.c.check(err)
	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := n.c.HTTP(token).Do(req)
	n.c.check(err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	n.c.check(err)
	return resp.StatusCode, string(b)
}

// FetchJSON is like [Node.Fetch] without a token. It decodes the response into
// v, unless v is nil.
func (n *Node) FetchJSON(method, path, body string, v any, header ...string) (status int) {
	n.c.t.Helper()
	status, response := n.Fetch(method, path, "", body, header...)
	if v != nil {
		if err := json.Unmarshal([]byte(response), v); err != nil {
			n.c.t.Fatalf("%s %s: %d %s: %v", method, path, status, response, err)
		}
	}
	return status
}

// Scrape returns the node's metrics in the Prometheus text format.
func (n *Node) Scrape() string {
	n.c.t.Helper()
	w := httptest.NewRecorder()
	n.Metrics().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		n.c.t.Errorf("metrics: status %d", w.Code)
	}
	return w.Body.String()
}
