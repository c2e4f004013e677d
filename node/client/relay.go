package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ErrNoNode indicates that a request was not forwarded because no node was reachable.
var ErrNoNode = errors.New("no member can be reached")

// Relay forwards requests unchanged, using the HTTP version that they arrived with.
type Relay struct {
	list    func() []string
	next    *http.Transport
	streams *http.Transport // HTTP/2

	hideNodes bool // callers cannot reach the nodes directly, so they must not learn their addresses

	mu       sync.Mutex
	failedAt map[string]time.Time // by node URL; an entry expires after maxNodeBackoff
}

// NewRelay returns a relay to the node URLs that list returns, in order of preference. trust
// configures TLS for https URLs.
func NewRelay(list func() []string, trust *tls.Config) *Relay {
	dial := boundedDial(nil)
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return &Relay{list: list, failedAt: map[string]time.Time{},
		next: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute, DisableCompression: true,
			TLSClientConfig: trust.Clone(), TLSHandshakeTimeout: tlsHandshakeTimeout},
		streams: &http.Transport{DialContext: dial, Protocols: p, DisableCompression: true,
			TLSClientConfig: trust.Clone(), TLSHandshakeTimeout: tlsHandshakeTimeout,
			HTTP2: &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 10 * time.Second}}}
}

// Relay returns a relay to the client's nodes. Forwarded requests keep their own tokens.
func (c *Client) Relay() *Relay {
	m := NewRelay(func() []string {
		list, here := c.nodes.endpoints(), c.nodes.current()
		urls := []string{here.url}
		for i := range list {
			if q := list[(slices.Index(list, here)+1+i)%len(list)]; q != here {
				urls = append(urls, q.url)
			}
		}
		return urls
	}, c.tls)
	m.hideNodes = true
	m.next.DialContext, m.streams.DialContext = c.dial, c.dial // the client may use a Unix socket
	return m
}

// RoundTrip implements http.RoundTripper. It sends the request to the first node that completes a
// connection. After a later failure, only GET and HEAD requests move on to the next node, because
// the outcome of a write is unknown. A node that did not respond, or responded with 503, is tried
// last from then on, so that the caller's retry reaches another node.
func (m *Relay) RoundTrip(r *http.Request) (*http.Response, error) {
	body := r.Body // closed by the calling proxy
	repeatable := (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.ContentLength == 0
	var last error
	for _, base := range m.candidates() {
		u, err := url.Parse(base)
		if err != nil || u.Host == "" {
			continue
		}
		var connected atomic.Bool // a TCP proxy accepts connections for a dead node, but the TLS handshake fails
		out := r.Clone(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}))
		out.URL.Scheme, out.URL.Host, out.Host = u.Scheme, u.Host, u.Host
		if body != nil {
			out.Body = io.NopCloser(body) // a failed dial must not close it
		}
		if m.hideNodes {
			out.Header.Set(api.NodesHeader, api.NoNodes)
		}
		next := m.next
		if r.ProtoMajor == 2 {
			next = m.streams
		}
		resp, err := next.RoundTrip(out)
		if err == nil && m.hideNodes {
			resp.Header.Del(api.NodesHeader) // older nodes ignore NoNodes
		}
		if err != nil || resp.StatusCode == http.StatusServiceUnavailable {
			m.markFailed(base)
		}
		if err == nil || r.Context().Err() != nil || connected.Load() && !undelivered(err) && !repeatable {
			return resp, err
		}
		last = err
	}
	return nil, errors.Join(ErrNoNode, last)
}

// candidates returns the node URLs, with those that failed most recently last.
func (m *Relay) candidates() []string {
	urls := slices.Clone(m.list())
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.failedAt, func(_ string, at time.Time) bool { return time.Since(at) > maxNodeBackoff })
	slices.SortStableFunc(urls, func(a, b string) int { return m.failedAt[a].Compare(m.failedAt[b]) })
	return urls
}

func (m *Relay) markFailed(url string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failedAt[url] = time.Now()
}

// undelivered reports whether err is a failure to connect, so that the request was never sent.
func undelivered(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" && !errors.Is(err, context.Canceled)
}
