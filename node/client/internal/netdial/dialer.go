package netdial

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	headStart   = time.Second      // of the tunnel, and the pause between direct tries while it is pending
	directGrace = 10 * time.Second // how long direct connections fail before the proxy is tried again
)

// Func opens a connection, like net.Dialer.DialContext.
type Func = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dialer opens the connections of one client. It is safe for concurrent use.
type Dialer struct {
	// Explain, if set before the first connection, adds advice to the error of a direct connection.
	Explain func(addr string, err error) error

	env       environment
	custom    Func // opens direct connections; nil for the system's network
	dialProxy Func

	// failing is set if silentAddrs or failingSince is, so that Responded rarely needs mu.
	failing atomic.Bool
	// lookupTimeout is a time.Duration, or 0 for firstTimeout. It is atomic because every request reads it.
	lookupTimeout atomic.Int64

	mu           sync.Mutex               // guards the fields below
	silentAddrs  map[string]time.Duration // timeouts of custom, where it has timed out since a node last responded
	slowAddrs    map[string]time.Duration // timeouts of custom, where it has succeeded slowly
	directWon    bool
	failingSince time.Time       // the first failure of the direct route since a node last responded
	checked      map[string]bool // addresses whose last tunnel led to a node
}

// New returns a dialer. custom may be nil. If getenv is nil, the dialer uses no proxy.
func New(custom Func, getenv func(string) string) *Dialer {
	d := &Dialer{custom: custom, silentAddrs: map[string]time.Duration{}, slowAddrs: map[string]time.Duration{}, checked: map[string]bool{}}
	d.dialProxy = (&net.Dialer{KeepAlive: keepAlive}).DialContext
	if getenv != nil {
		d.env = readEnvironment(getenv)
	}
	return d
}

// Install makes t open its connections with d.
func (d *Dialer) Install(t *http.Transport) {
	t.TLSHandshakeTimeout = handshakeTimeout
	t.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return d.Connect(ctx, addr, nil) }
	t.DialTLSContext = nil
	if d.env.https == nil {
		return
	}
	t.DialTLSContext = func(ctx context.Context, _, addr string) (net.Conn, error) { // the handshake decides the route
		return d.Connect(ctx, addr, cmp.Or(t.TLSClientConfig, &tls.Config{MinVersion: tls.VersionTLS12}))
	}
}

// Responded records that a node has responded.
func (d *Dialer) Responded() {
	if !d.failing.Load() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.silentAddrs)
	d.failingSince = time.Time{}
	d.failing.Store(false)
}

// Connect opens a connection to the node at addr. If conf is not nil, it also completes the TLS handshake.
func (d *Dialer) Connect(ctx context.Context, addr string, conf *tls.Config) (net.Conn, error) {
	p := d.env.proxyFor(conf != nil, addr)
	if p != nil && p.addr != "" && !d.staysDirect() {
		return d.choose(ctx, p, addr, conf)
	}
	conn, err := d.direct(ctx, addr, conf)
	switch {
	case err == nil:
		d.Responded()
	case p == nil:
	case p.addr == "":
		err = p.explain(addr, err, nil)
	case ctx.Err() == nil:
		d.directFailed()
	}
	return conn, err
}

func (d *Dialer) staysDirect() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.directWon && (d.failingSince.IsZero() || time.Since(d.failingSince) < directGrace)
}

func (d *Dialer) directFailed() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failingSince.IsZero() {
		d.failingSince = time.Now()
		d.failing.Store(true)
	}
}

func (d *Dialer) setWinner(direct bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.directWon = direct
	d.failingSince = time.Time{}
}

func (d *Dialer) direct(ctx context.Context, addr string, conf *tls.Config) (net.Conn, error) {
	open := d.dialSystem
	if d.custom != nil {
		open = d.dialCustom
	}
	conn, err := open(ctx, addr)
	if err != nil && d.Explain != nil {
		err = d.Explain(addr, err)
	}
	if err != nil || conf == nil {
		return conn, err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	return secure(ctx, conn, addr, conf)
}

// secure completes a TLS handshake with the server at addr, or closes conn.
func secure(ctx context.Context, conn net.Conn, addr string, conf *tls.Config) (net.Conn, error) {
	if conf.ServerName == "" {
		host, _, _ := net.SplitHostPort(addr) // the handshake rejects an empty name
		conf = conf.Clone()
		conf.ServerName = strings.TrimSuffix(host, ".")
	}
	secured := tls.Client(conn, conf)
	if err := secured.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secured, nil
}

// try is the outcome of one route.
type try struct {
	direct bool
	conn   net.Conn
	err    error
}

// choose opens a connection on either route; see the package's documentation.
func (d *Dialer) choose(ctx context.Context, p *proxy, addr string, conf *tls.Config) (net.Conn, error) {
	if conf != nil || d.isChecked(addr) {
		return d.race(ctx, p, addr, conf, nil)
	}
	conn, err := d.direct(ctx, addr, nil)
	if err == nil {
		d.setWinner(true)
	}
	if err == nil || ctx.Err() != nil {
		return conn, err
	}
	return d.race(ctx, p, addr, nil, err)
}

// race returns the first open route. directErr is not nil if the direct route has already failed.
func (d *Dialer) race(ctx context.Context, p *proxy, addr string, conf *tls.Config, directErr error) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	tries, pending := make(chan try), 1
	defer func() {
		cancel()
		for range pending {
			if late := <-tries; late.err == nil {
				late.conn.Close()
			}
		}
	}()
	go func() {
		conn, err := d.tunnel(ctx, p, addr, conf)
		tries <- try{conn: conn, err: err}
	}()
	startDirect := time.NewTimer(headStart)
	defer startDirect.Stop()
	var tunnelErr error
	for tunnelErr == nil || directErr == nil {
		select {
		case <-startDirect.C:
			pending++
			go func() {
				conn, err := d.direct(ctx, addr, conf)
				tries <- try{direct: true, conn: conn, err: err}
			}()
		case t := <-tries:
			pending--
			switch {
			case t.err == nil:
				d.setWinner(t.direct)
				return t.conn, nil
			case t.direct:
				directErr = t.err
				startDirect.Reset(headStart)
			default:
				tunnelErr = t.err
				if pending == 0 {
					startDirect.Reset(0)
				}
			}
		}
	}
	err := p.explain(addr, directErr, tunnelErr)
	if errors.Is(tunnelErr, timeoutError{}) {
		err = slowTunnelError{err}
	}
	if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.ConnectDone != nil && ctx.Err() == nil {
		trace.ConnectDone("tcp", p.addr, err) // a worker logs it at once, while the client still retries
	}
	return nil, err
}
