//go:build e2e && !race

package conformance_test

import (
	"context"
	"flag"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

var balanced = flag.Bool("balanced", false, "run the scenarios through a round-robin proxy that restarts, goes silent and serves its own pages")

// A page is a proxy's own response.
type page struct {
	status int
	body   string
}

var pages = func() (list []page) {
	for _, status := range []int{200, 302, 401, 403, 404, 500} {
		list = append(list, page{status, `{"code":"maintenance","message":"back soon"}`}, page{status, "<html>back soon</html>"})
	}
	return list
}()

// A balancer is a round-robin reverse proxy with faults.
type balancer struct {
	*httptest.Server
	page     atomic.Pointer[page] // if set, it replaces every response
	served   atomic.Int64         // pages
	sessions atomic.Int64         // requests that open one
	requests atomic.Int64
	finished atomic.Int64 // forwarded requests
	silence  sync.RWMutex // while it is locked, nothing reaches a client
	conns    sync.Map
}

func (f *fixture) startBalancer() *balancer {
	b := &balancer{}
	nodes := f.cluster.URLs()
	transport := &http.Transport{TLSClientConfig: f.cluster.access.TLS.Clone(), MaxIdleConnsPerHost: 32}
	proxy := &httputil.ReverseProxy{Transport: transport, ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host, _ = strings.Cut(nodes[int(b.requests.Add(1))%len(nodes)], "://")
		r.Out.Header.Set(api.NodesHeader, api.NoNodes)
		if strings.HasSuffix(r.In.URL.Path, "/tickets") { // a ticket's reader is no SDK, so its URL avoids the faults
			r.Out.Header.Set("X-Forwarded-Host", r.Out.URL.Host)
		}
	}}
	b.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Server", "balancer")
		if p := b.page.Load(); p != nil {
			b.served.Add(1)
			w.Header().Set("Location", "/signin")
			w.WriteHeader(p.status)
			_, _ = io.WriteString(w, p.body) // the client may have left
			return
		}
		if strings.HasSuffix(strings.ToLower(r.URL.Path), "/session") {
			b.sessions.Add(1)
		}
		proxy.ServeHTTP(w, r)
		b.finished.Add(1)
	}))
	b.Listener = faultyListener{b.Listener, b}
	b.Start()
	f.Cleanup(transport.CloseIdleConnections)
	f.Cleanup(b.Close)
	return b
}

type faultyListener struct {
	net.Listener
	balancer *balancer
}

func (l faultyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.balancer.conns.Store(conn, true)
	return faultyConn{conn, &l.balancer.silence}, nil
}

type faultyConn struct {
	net.Conn
	silence *sync.RWMutex
}

func (c faultyConn) Write(p []byte) (int, error) {
	c.silence.RLock()
	defer c.silence.RUnlock()
	return c.Conn.Write(p)
}

// restart breaks every connection, including upgraded ones.
func (b *balancer) restart() {
	for conn := range b.conns.Range {
		_ = conn.(net.Conn).Close() // it may be closed
		b.conns.Delete(conn)
	}
}

// disturb injects short faults in turn, once a worker has opened its session.
func (b *balancer) disturb(ctx context.Context, restarts bool) {
	const interval, length = 2 * time.Second, 200 * time.Millisecond // shorter than any scenario's lease
	for turn := 0; ; turn++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
		switch {
		case b.sessions.Load() == 0:
		case turn%5 == 2 && restarts:
			b.restart()
		case turn%5 == 4:
			b.silence.Lock()
			time.Sleep(length) // the fault's duration
			b.silence.Unlock()
		default:
			b.page.Store(&pages[turn%len(pages)])
			time.Sleep(length) // the fault's duration
			b.page.Store(nil)
		}
	}
}

// unproxied is the environment entry of a process whose kill the node must notice at once. A proxy would hide it.
const unproxied = "UNPROXIED=1"

// behindBalancer gives a process its own faulty proxy, if -balanced is set and the process would connect directly.
func (f *fixture) behindBalancer(env []string) []string {
	address := ""
	for _, variable := range env {
		if strings.HasPrefix(variable, "QUORATE_API=") {
			address = variable
		}
	}
	testsPinning := strings.Contains(f.Name(), "key_rotation")
	needsDirect := testsPinning || slices.Contains(env, unproxied)
	if !*balanced || needsDirect || address != f.direct()[0] {
		return nil
	}
	b := f.startBalancer()
	var faults sync.WaitGroup
	freezes := strings.Contains(f.Name(), "health_signals") // a frozen worker cannot reopen its session
	faults.Go(func() { b.disturb(f.Context(), !freezes) })
	f.Cleanup(faults.Wait)
	return []string{"QUORATE_API=" + b.URL, "QUORATE_TLS_CA="}
}
