package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/forwarded"
	"github.com/quorate/quorate/node/internal/egress/proxy"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/server/streaming"
)

// A planned stop takes the node out of service in this order:
//
//  1. /readyz fails, and the node serves as usual until its load balancer sends no more requests (leaveBalancer).
//  2. Calls of the credential proxy finish (drainCalls).
//  3. The listeners close, lease calls and sessions end, and the accepted requests finish (drainRequests).
//  4. The core transfers its leaderships and stops, which ends the remaining waits and streams.

const (
	// balancerDrainTimeout limits step 1. By default, HAProxy needs three failed checks, two seconds apart.
	balancerDrainTimeout = 7 * time.Second
	// balancerQuietPeriod is the time without a proxied request after which step 1 ends.
	balancerQuietPeriod = 2 * time.Second
	// readinessCheckWindow is how recent a request for /readyz must be to show that a load balancer checks the node.
	readinessCheckWindow = 30 * time.Second
	// requestDrainTimeout limits step 3. Without a quorum, no write can finish.
	requestDrainTimeout = 3 * time.Second
)

// apiDrain is the state that a planned stop needs about the API's traffic. The zero value is ready for use.
type apiDrain struct {
	requests  limiter.Drain
	listeners []net.Listener // complete before Open returns

	// The times of the latest requests, by the monotonic clock.
	lastCheck, lastProxied atomic.Pointer[time.Time]

	unready atomic.Bool // step 1 has begun
	closing atomic.Bool // step 3 has begun
}

// closeOnceListener lets both the drain and the HTTP server close a listener.
type closeOnceListener struct {
	net.Listener
	close func() error
}

func (l *closeOnceListener) Close() error { return l.close() }

// listen returns l as a listener that drainRequests closes.
func (d *apiDrain) listen(l net.Listener) net.Listener {
	l = &closeOnceListener{Listener: l, close: sync.OnceValue(l.Close)}
	d.listeners = append(d.listeners, l)
	return l
}

// track is middleware that counts the requests in progress. During a stop, it ends each connection after its
// response, because closing an idle connection could lose a request that the client is just sending.
func (d *apiDrain) track(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxied := forwarded.Proxied(r)
		if isBalancerCheck(r) {
			d.lastCheck.Store(new(time.Now()))
		} else if proxied && r.URL.Path != "/readyz" {
			d.lastProxied.Store(new(time.Now()))
		}
		if strings.HasPrefix(r.URL.Path, streaming.Prefix) || strings.HasPrefix(r.URL.Path, proxy.Prefix) { // these have their own drains
			next.ServeHTTP(w, r)
			return
		}
		if d.closing.Load() || proxied && d.unready.Load() {
			w.Header().Set("Connection", "close") // HTTP/2 sends GOAWAY instead
		}
		ctx, admitted := d.requests.Enter(r.Context())
		if !admitted {
			rejectWhileStopping(w)
			return
		}
		defer limiter.StopTracking(ctx)
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// isBalancerCheck reports whether r may be a load balancer's health check. The CLI also requests /readyz, to choose
// a node, but asks for the node list with it.
func isBalancerCheck(r *http.Request) bool {
	if r.URL.Path != "/readyz" {
		return false
	}
	asked := r.Header.Get(api.NodesHeader)
	return asked == "" || asked == api.NoNodes
}

// rejectWhileStopping tells a client that its request had no effect, and that another node can serve it.
func rejectWhileStopping(w http.ResponseWriter) {
	e := problem.Draining()
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("X-Request-Id", rand.Text()) // without it, SDKs take the response for a proxy's page
	w.Header().Set("Retry-After", "1")
	w.Header().Set("Connection", "close")
	w.WriteHeader(e.Status)
	_ = json.NewEncoder(w).Encode(e) // fails only if the client disconnected
}

// balancerWait returns how much longer a load balancer that checks /readyz is expected to send requests.
func (d *apiDrain) balancerWait() time.Duration {
	check, request := d.lastCheck.Load(), d.lastProxied.Load()
	if check == nil || request == nil || time.Since(*check) > readinessCheckWindow {
		return 0
	}
	return balancerQuietPeriod - time.Since(*request)
}

// settledAndServing is the condition of /readyz that also applies to a gateway.
func (n *Node) settledAndServing() error {
	if n.drain.unready.Load() {
		return problem.Draining()
	}
	return n.settled()
}

// leaveBalancer makes the node unready, and waits for its load balancer to notice that.
func (n *Node) leaveBalancer() {
	n.drain.unready.Store(true)
	if n.drain.balancerWait() <= 0 {
		return
	}
	if c := n.core.Load(); c != nil && len(c.Others()) == 0 { // no other node could take the requests
		return
	}
	n.cfg.Logger.Info("waiting for the load balancer to stop sending requests", "layer", "L2", "limit", balancerDrainTimeout.String())
	ctx, cancel := context.WithTimeout(n.failure, balancerDrainTimeout)
	defer cancel()
	for wait := n.drain.balancerWait(); wait > 0 && ctx.Err() == nil; wait = n.drain.balancerWait() {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// drainRequests refuses new connections and lets the accepted requests finish, while the core still runs.
func (n *Node) drainRequests() {
	n.drain.closing.Store(true)
	for _, l := range n.drain.listeners {
		_ = l.Close() // the server's shutdown would report the error
	}
	if c := n.core.Load(); c != nil {
		c.startDraining()
		c.agents.Dispatcher.CloseSlots() // ends the lease calls that wait for a local queue
	}
	ctx, cancel := context.WithTimeout(n.failure, requestDrainTimeout)
	defer cancel()
	if unfinished := n.drain.requests.Wait(ctx); unfinished > 0 && n.failure.Err() == nil {
		n.cfg.Logger.Warn("interrupting requests that did not finish in time", "layer", "L2", "requests", unfinished, "limit", requestDrainTimeout.String())
	}
}
