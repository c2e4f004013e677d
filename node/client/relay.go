package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/netdial"
)

// ErrNoNode indicates that a request was not forwarded because no node was reachable.
var ErrNoNode = errors.New("no member can be reached")

// Relay forwards requests unchanged, using the HTTP version that they arrived with.
type Relay struct {
	list    func() []string
	next    *http.Transport
	streams *http.Transport // HTTP/2
	dialer  *netdial.Dialer

	hideNodes bool // callers cannot reach the nodes directly, so they must not learn their addresses
	health    relayHealth

	lookupRounds int // how often to try all nodes again after a name lookup has timed out
}

// relayLookupRounds lets the timeout of a lookup grow to 16 seconds within one request. The callers of a client's
// relay, such as an MCP client that is starting, may not retry.
const relayLookupRounds = 3

// NewRelay returns a relay to the node URLs that list returns, in order of preference. trust
// configures TLS for https URLs. It ignores the proxy variables, unlike [Client.Relay].
func NewRelay(list func() []string, trust *tls.Config) *Relay {
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	m := &Relay{list: list,
		next: &http.Transport{MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute, DisableCompression: true,
			TLSClientConfig: trust.Clone()},
		streams: &http.Transport{Protocols: p, DisableCompression: true,
			TLSClientConfig: trust.Clone(),
			HTTP2:           &http.HTTP2Config{SendPingTimeout: relayProbeInterval, PingTimeout: relayProbeInterval}}}
	m.SetDial(nil)
	return m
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
	m.setDialer(c.dialer) // the client may use a Unix socket or a proxy
	m.lookupRounds = relayLookupRounds
	return m
}

// RoundTrip implements http.RoundTripper. It sends the request to the first node that completes a
// connection. After a later failure, only GET and HEAD requests move on to the next node, because
// the outcome of a write is unknown. A node that did not respond, or responded with 503, is tried
// last from then on, so that the caller's retry reaches another node. A proxied call that a stopping
// node rejects moves on too.
func (m *Relay) RoundTrip(r *http.Request) (*http.Response, error) {
	body := newResendable(r)
	for round := 0; ; round++ {
		resp, err := m.tryNodes(r, body)
		slowLookup := errors.Is(err, ErrNoNode) && netdial.IsSlowLookup(err)
		if !slowLookup || round == m.lookupRounds {
			return resp, err
		}
	}
}

// CloseIdleConnections closes the connections that no request uses.
func (m *Relay) CloseIdleConnections() {
	m.next.CloseIdleConnections()
	m.streams.CloseIdleConnections()
}

// tryNodes tries each node at most once.
func (m *Relay) tryNodes(r *http.Request, body *resendable) (*http.Response, error) {
	repeatable := (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.ContentLength == 0
	var last error
	nodes := m.health.order(m.list())
	for i, base := range nodes {
		u, err := url.Parse(base)
		if err != nil || u.Host == "" {
			continue
		}
		resp, connected, err := m.forward(body.request(r), base, u)
		m.health.record(base, resp)
		if err == nil {
			m.dialer.Responded()
		}
		if err == nil && body != nil && i < len(nodes)-1 && resp.Header.Get(api.NotSentHeader) != "" {
			_ = resp.Body.Close()
			continue
		}
		if err == nil || r.Context().Err() != nil || connected && !undelivered(err) && !repeatable {
			return resp, err
		}
		last = err
	}
	return nil, errors.Join(ErrNoNode, last)
}

// forward sends r to one node. If connected is false, nothing was sent: for example, a TCP proxy
// accepted the connection for a dead node, and the TLS handshake failed.
func (m *Relay) forward(r *http.Request, base string, u *url.URL) (resp *http.Response, connected bool, err error) {
	var conn atomic.Pointer[net.Conn]
	out := r.Clone(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { conn.Store(&c.Conn) }}))
	out.URL.Scheme, out.URL.Host, out.Host = u.Scheme, u.Host, u.Host
	if m.hideNodes {
		out.Header.Set(api.NodesHeader, api.NoNodes)
	}
	transport, wrap := m.streams, interruptible
	if r.ProtoMajor != 2 {
		transport, wrap = m.next, io.NopCloser
		defer m.closeIfFrozen(r.Context(), base, &conn)()
	}
	if r.Body != nil {
		out.Body = wrap(r.Body) // a failed dial must not close it; the calling proxy does
	}
	if resp, err = transport.RoundTrip(out); err == nil && m.hideNodes {
		resp.Header.Del(api.NodesHeader) // older nodes ignore NoNodes
	}
	return resp, conn.Load() != nil, err
}

// interruptible returns a body whose Close ends a blocked Read and leaves r open. The HTTP/2
// transport reports the end of a stream only after that Read has returned, and an idle caller sends
// nothing. The copying goroutine ends when the calling proxy's handler returns.
func interruptible(r io.Reader) io.ReadCloser {
	pr, pw := io.Pipe()
	return lazyPipe{pr, sync.OnceFunc(func() {
		go func() {
			_, err := io.Copy(pw, r)
			_ = pw.CloseWithError(err)
		}()
	})}
}

// lazyPipe starts its writer at the first Read.
type lazyPipe struct {
	*io.PipeReader
	start func()
}

func (p lazyPipe) Read(b []byte) (int, error) {
	p.start()
	return p.PipeReader.Read(b)
}

// undelivered reports whether err is a failure to connect, so that the request was never sent.
func undelivered(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" && !errors.Is(err, context.Canceled)
}
