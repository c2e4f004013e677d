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

// ErrNoNode indicates that a request was not forwarded because no node was reachable.
var ErrNoNode = errors.New("no member can be reached")

// Relay forwards requests unchanged, using the HTTP version that they arrived with.
type Relay struct {
	list    func() []string
	next    *http.Transport
	streams *http.Transport // HTTP/2

	hideNodes bool // callers cannot reach the nodes directly, so they must not learn their addresses
}

// NewRelay returns a relay to the node URLs that list returns, in order of preference. trust
// configures TLS for https URLs.
func NewRelay(list func() []string, trust *tls.Config) *Relay {
	dial := boundedDial(nil)
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return &Relay{list: list, next: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute, DisableCompression: true, TLSClientConfig: trust.Clone()},
		streams: &http.Transport{DialContext: dial, Protocols: p, DisableCompression: true, TLSClientConfig: trust.Clone(),
			HTTP2: &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 10 * time.Second}}}
}

// Relay returns a relay to the client's nodes. Forwarded requests keep their own tokens.
func (c *Client) Relay() *Relay {
	m := NewRelay(func() []string {
		list, here := c.book.endpoints(), c.book.current()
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

// RoundTrip implements http.RoundTripper. It sends the request to the first node that accepts a
// connection. After a later failure, only GET and HEAD requests move on to the next node, because
// the outcome of a write is unknown.
func (m *Relay) RoundTrip(r *http.Request) (*http.Response, error) {
	body := r.Body // closed by the calling proxy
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

// undelivered reports whether err is a failure to connect, so that the request was never sent.
func undelivered(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" && !errors.Is(err, context.Canceled)
}
