package client

import (
	"crypto/tls"
	"errors"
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
	maxNodes   = 64               // known addresses
	askedAgain = 5 * time.Second  // minimum interval between refreshes of the node list, unless a node fails
	firstShun  = 2 * time.Second  // initial backoff for an unreachable node; doubles with each failure
	lastShun   = 64 * time.Second // 2 s doubled five times
)

// book is the set of nodes that a client can use, shared by all its operations. It holds the
// configured addresses and those discovered from responses. Configured addresses are never dropped,
// because one may be a proxy that no node lists. An unreachable node is skipped for a backoff
// period if another node is available.
type book struct {
	only  bool // use only the configured addresses
	given []*place
	now   func() time.Time
	list  atomic.Pointer[[]*place] // configured, then discovered; the slice is immutable
	at    atomic.Pointer[place]    // the current node, which receives the next call
	met   atomic.Bool              // whether any node has ever responded
	told  atomic.Int64             // time of the last refresh, Unix ns; 0: refresh with the next request
	learn sync.Mutex               // serializes updates of list
}

// place is one node's address.
type place struct {
	url   string
	fails atomic.Int32 // consecutive failures
	until atomic.Int64 // end of the backoff, Unix ns
	wary  atomic.Bool  // the last TLS handshake failed, on either side
}

func newBook(urls []string, only bool) *book {
	b := &book{only: only, now: time.Now}
	for _, u := range urls {
		b.given = append(b.given, &place{url: u})
	}
	b.list.Store(&b.given)
	b.at.Store(b.given[0])
	return b
}

func (b *book) places() []*place { return *b.list.Load() }

func (b *book) here() *place { return b.at.Load() }

// after returns the next node after p that is not in backoff. If all are, it returns the next node.
func (b *book) after(p *place) *place {
	list, now := b.places(), b.now().UnixNano()
	i := slices.Index(list, p) // -1 if p was removed, so the search starts at the first node
	for k := range list {
		if q := list[(i+1+k)%len(list)]; q.until.Load() <= now {
			return q
		}
	}
	return list[(i+1)%len(list)]
}

// pass fails over to the node after p, where a call failed with err. It returns the result of
// judge.
func (b *book) pass(p *place, err error) error {
	err = b.judge(p, err)
	b.at.CompareAndSwap(p, b.after(p))
	return err
}

// judge records a failure of p and returns err. If every node failed the TLS handshake and none has
// ever responded, it returns a non-retryable error instead: the cause is then a misconfiguration,
// not a late certificate renewal.
func (b *book) judge(p *place, err error) error {
	if err == nil || errors.As(err, new(*api.Error)) {
		return err
	}
	b.lost(p)
	p.wary.Store(handshake(err))
	if b.met.Load() || slices.ContainsFunc(b.places(), func(q *place) bool { return !q.wary.Load() }) {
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

// lost records that p was unreachable or dropped the connection, and starts its backoff.
func (b *book) lost(p *place) {
	b.told.Store(0) // the node list may have changed
	now := b.now()
	until := p.until.Load()
	if until > now.UnixNano() {
		return // already in backoff: many calls observe the same failure
	}
	shun := min(firstShun<<min(p.fails.Load(), 8), lastShun)
	if p.until.CompareAndSwap(until, now.Add(shun).UnixNano()) {
		p.fails.Add(1)
	}
}

// found records that p responded, and clears its backoff.
func (b *book) found(p *place) {
	if !b.met.Load() {
		b.met.Store(true)
	}
	if p.fails.Load() != 0 {
		p.fails.Store(0)
		p.until.Store(0)
		p.wary.Store(false)
	}
}

// ask adds the header that requests the node list, if a refresh is due.
func (b *book) ask(h http.Header) {
	if !b.only && b.now().UnixNano()-b.told.Load() > int64(askedAgain) {
		h.Set(api.NodesHeader, "?")
	}
}

// answered records a response from p, and any node list in its header.
func (b *book) answered(p *place, h http.Header) {
	b.found(p)
	if v := h.Get(api.NodesHeader); v != "" {
		b.tell(p, strings.Split(v, ","))
	}
}

// tell replaces the discovered addresses with addrs, the complete node list received from p. The
// new addresses use p's URL scheme.
func (b *book) tell(p *place, addrs []string) {
	if b.only || len(addrs) == 0 {
		return
	}
	scheme, _, _ := strings.Cut(p.url, "://")
	b.learn.Lock()
	defer b.learn.Unlock()
	old := b.places()
	list := slices.Clone(b.given)
	for _, a := range addrs {
		u := scheme + "://" + a
		same := func(q *place) bool { return q.url == u }
		if len(list) >= maxNodes || !meant(p.url, a) || slices.ContainsFunc(list, same) {
			continue
		}
		if i := slices.IndexFunc(old, same); i >= 0 {
			list = append(list, old[i]) // keep its backoff state
		} else {
			list = append(list, &place{url: u})
		}
	}
	if !slices.Equal(list, old) {
		b.list.Store(&list)
	}
	b.told.Store(b.now().UnixNano())
}

// meant reports whether addr, received from the node at URL from, is usable by this client. A
// wildcard address or another host's loopback address is not.
func meant(from, addr string) bool {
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

// turn is a stream's own position in the node list.
type turn struct {
	b  *book
	at *place
}

func (t *turn) url() string { return t.at.url }

// judge classifies the error that ended the stream; see book.judge.
func (t *turn) judge(err error) error { return t.b.judge(t.at, err) }

// next advances to the next node.
func (t *turn) next() { t.at = t.b.after(t.at) }

// learn records the node list from the stream's first message.
func (t *turn) learn(addrs []string) {
	t.b.found(t.at)
	t.b.tell(t.at, addrs)
}

func (t *turn) alone() bool { return len(t.b.places()) == 1 }
