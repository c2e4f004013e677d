package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ErrNoNode says that a request was passed to nobody: no node took the connection.
var ErrNoNode = errors.New("no member can be reached")

// Relay passes requests on as they are, over HTTP/1.1 or HTTP/2 as they came.
type Relay struct {
	list    func() []string
	next    *http.Transport
	streams *http.Transport // HTTP/2

	hideNodes bool // callers cannot reach the nodes directly, so they must not learn their addresses
}

// NewRelay makes a relay to the nodes whose URLs list has, the best first. trust is for
// those with https.
func NewRelay(list func() []string, trust *tls.Config) *Relay {
	dial := boundedDial(nil)
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return &Relay{list: list, next: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute, DisableCompression: true, TLSClientConfig: trust.Clone()},
		streams: &http.Transport{DialContext: dial, Protocols: p, DisableCompression: true, TLSClientConfig: trust.Clone(),
			HTTP2: &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 10 * time.Second}}}
}

// Relay passes requests on to the client's nodes, with their own tokens.
func (c *Client) Relay() *Relay {
	m := NewRelay(func() []string {
		list, here := c.book.places(), c.book.here()
		urls := []string{here.url}
		for i := range list {
			if q := list[(slices.Index(list, here)+1+i)%len(list)]; q != here {
				urls = append(urls, q.url)
			}
		}
		return urls
	}, c.tls)
	m.hideNodes = true
	m.next.DialContext, m.streams.DialContext = c.dial, c.dial // the nodes may be one's socket
	return m
}

// RoundTrip implements http.RoundTripper: the first node that takes the connection gets
// the request. A change that was begun is never sent twice, for its outcome is unknown; what
// only reads goes to the next node.
func (m *Relay) RoundTrip(r *http.Request) (*http.Response, error) {
	body := r.Body // a proxy closes it
	var last error
	for _, base := range m.list() {
		u, err := url.Parse(base)
		if err != nil || u.Host == "" {
			continue
		}
		out := r.Clone(r.Context())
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
		if err == nil || r.Context().Err() != nil || !undelivered(err) && r.Method != http.MethodGet && r.Method != http.MethodHead {
			return resp, err
		}
		last = err
	}
	return nil, errors.Join(ErrNoNode, last)
}

// undelivered says that no connection came about.
func undelivered(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" && !errors.Is(err, context.Canceled)
}
