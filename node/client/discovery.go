package client

import (
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Limits of node discovery and backoff.
const (
	maxNodes            = 64               // known addresses
	nodeRefreshInterval = 5 * time.Second  // minimum interval between refreshes of the node list, unless a node fails
	minNodeBackoff      = 2 * time.Second  // initial backoff for an unreachable node; doubles with each failure
	maxNodeBackoff      = 64 * time.Second // 2 s doubled five times
)

// nodeSet is the set of nodes that a client can use, shared by all its operations. It holds the
// configured addresses and those discovered from responses. Configured addresses are never dropped,
// because one may be a proxy that no node lists. An unreachable node is skipped for a backoff
// period if another node is available.
type nodeSet struct {
	only        bool // use only the configured addresses
	keepProxy   bool // see Config.StayBehindProxy
	configured  []*endpoint
	rotation    int // of the discovered addresses, so that a failed node's clients spread over the others
	now         func() time.Time
	list        atomic.Pointer[[]*endpoint] // configured, then discovered; the slice is immutable
	at          atomic.Pointer[endpoint]    // the current node, which receives the next call
	everReached atomic.Bool                 // whether any node has ever responded
	refreshedAt atomic.Int64                // time of the last refresh, Unix ns; 0: refresh with the next request
	learn       sync.Mutex                  // serializes updates of list
}

// endpoint is one node's address.
type endpoint struct {
	url       string
	fails     atomic.Int32 // consecutive failures
	until     atomic.Int64 // end of the backoff, Unix ns
	tlsFailed atomic.Bool  // the last TLS handshake failed, on either side

	sendsRequestID atomic.Bool // a node's response has arrived with that header
}

func newNodeSet(urls []string, only bool) *nodeSet {
	b := &nodeSet{only: only, now: time.Now, rotation: rand.Int()}
	for _, u := range urls {
		b.configured = append(b.configured, &endpoint{url: u})
	}
	b.list.Store(&b.configured)
	b.at.Store(b.configured[0])
	return b
}

func (b *nodeSet) endpoints() []*endpoint { return *b.list.Load() }

func (b *nodeSet) current() *endpoint { return b.at.Load() }

// after returns the next node after p that is not in backoff. If all are, it returns the next node.
func (b *nodeSet) after(p *endpoint) *endpoint {
	list, now := b.endpoints(), b.now().UnixNano()
	i := slices.Index(list, p) // -1 if p was removed, so the search starts at the first node
	for k := range list {
		if q := list[(i+1+k)%len(list)]; q.until.Load() <= now {
			return q
		}
	}
	return list[(i+1)%len(list)]
}

// failover switches to the node after p, where a call failed with err. It returns the result of
// classify.
func (b *nodeSet) failover(p *endpoint, err error) error {
	err = b.classify(p, err)
	b.at.CompareAndSwap(p, b.after(p))
	return err
}

// classify records a failure of p and returns err. If every node failed the TLS handshake and
// none has ever responded, it returns a non-retryable error instead: the cause is then a
// misconfiguration, not a late certificate renewal.
func (b *nodeSet) classify(p *endpoint, err error) error {
	if err == nil || errors.As(err, new(*api.Error)) {
		return err
	}
	b.markDown(p)
	p.tlsFailed.Store(handshake(err))
	if b.everReached.Load() || slices.ContainsFunc(b.endpoints(), func(q *endpoint) bool { return !q.tlsFailed.Load() }) {
		return err
	}
	return api.Errorf(502, 2, "untrusted_node", api.RetryNo, "%s: %v", p.url, err).
		WithHint("for a cluster with a key, pin its CA (quorate login, or --tls-ca sha256:…). Otherwise check Config.TLS or SSL_CERT_FILE: the CA that signed the nodes' certificates, the name or address in those certificates, the client certificate, and that the node serves TLS")
}

// handshake reports whether err is a TLS handshake failure.
func handshake(err error) bool {
	var remote *net.OpError // TLS alerts have no exported type
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError)) ||
		errors.As(err, &remote) && remote.Op == "remote error"
}

// markDown records that p was unreachable or dropped the connection, and starts its backoff.
func (b *nodeSet) markDown(p *endpoint) {
	b.refreshedAt.Store(0) // the node list may have changed
	now := b.now()
	until := p.until.Load()
	if until > now.UnixNano() {
		return // already in backoff: many calls observe the same failure
	}
	skipFor := min(minNodeBackoff<<min(p.fails.Load(), 8), maxNodeBackoff)
	if p.until.CompareAndSwap(until, now.Add(skipFor).UnixNano()) {
		p.fails.Add(1)
	}
}

// markUp records that p responded, and clears its backoff.
func (b *nodeSet) markUp(p *endpoint) {
	if !b.everReached.Load() {
		b.everReached.Store(true)
	}
	if p.fails.Load() != 0 {
		p.fails.Store(0)
		p.until.Store(0)
		p.tlsFailed.Store(false)
	}
}

// requestNodeList adds the header that requests the node list, if a refresh is due.
func (b *nodeSet) requestNodeList(h http.Header) {
	if !b.only && b.now().UnixNano()-b.refreshedAt.Load() > int64(nodeRefreshInterval) {
		h.Set(api.NodesHeader, "?")
	}
}

// recordResponse records a response from p, and any node list in its header.
func (b *nodeSet) recordResponse(p *endpoint, h http.Header) {
	b.markUp(p)
	proxied := b.keepProxy && h.Get("Server")+h.Get("Via") != ""
	if v := h.Get(api.NodesHeader); v != "" && !proxied {
		b.updateNodes(p, strings.Split(v, ","))
	}
}

// updateNodes replaces the discovered addresses with addrs, the complete node list received from p. The
// new addresses use p's URL scheme.
func (b *nodeSet) updateNodes(p *endpoint, addrs []string) {
	if b.only || len(addrs) == 0 {
		return
	}
	scheme, _, _ := strings.Cut(p.url, "://")
	b.learn.Lock()
	defer b.learn.Unlock()
	old := b.endpoints()
	list := slices.Clone(b.configured)
	for _, a := range addrs {
		u := scheme + "://" + a
		same := func(q *endpoint) bool { return q.url == u }
		if len(list) >= maxNodes || !usableAddr(p.url, a) || slices.ContainsFunc(list, same) {
			continue
		}
		if i := slices.IndexFunc(old, same); i >= 0 {
			list = append(list, old[i]) // keep its backoff state
		} else {
			list = append(list, &endpoint{url: u})
		}
	}
	if discovered := list[len(b.configured):]; len(discovered) > 1 {
		first := b.rotation % len(discovered)
		copy(discovered, slices.Concat(discovered[first:], discovered[:first]))
	}
	if !slices.Equal(list, old) {
		b.list.Store(&list)
	}
	b.refreshedAt.Store(b.now().UnixNano())
}

// usableAddr reports whether addr, received from the node at URL from, is usable by this client. A
// wildcard address or another host's loopback address is not.
func usableAddr(from, addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" || port == "" {
		return false
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case err != nil:
		return true // a DNS name
	case ip.IsUnspecified():
		return false
	case !ip.IsLoopback():
		return true
	}
	u, err := url.Parse(from)
	if err != nil {
		return false
	}
	teller, err := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || err == nil && teller.IsLoopback()
}

// nodeCursor is a stream's own position in the node list.
type nodeCursor struct {
	b  *nodeSet
	at *endpoint
}

func (t *nodeCursor) url() string { return t.at.url }

// classify is nodeSet.classify for the error that ended the stream.
func (t *nodeCursor) classify(err error) error { return t.b.classify(t.at, err) }

// next advances to the next node.
func (t *nodeCursor) next() { t.at = t.b.after(t.at) }

// learn records the node list from the stream's first message.
func (t *nodeCursor) learn(addrs []string) {
	t.b.markUp(t.at)
	t.b.updateNodes(t.at, addrs)
}

func (t *nodeCursor) alone() bool { return len(t.b.endpoints()) == 1 }
