package proxy

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// awaitOrigin waits until any backoff that the origin requested is over, or rejects the call.
func (n *Proxy) awaitOrigin(ctx context.Context, c *call) error {
	l := n.budgetShares.line(c.name)
	if l.open(n.LedgerMillis()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	if until := l.held(); until > n.LedgerMillis()+maxWait.Milliseconds() || !l.wait(ctx, urgencies[c.who.Priority], l.place(), n.LedgerMillis) {
		return problem.UpstreamBusy(c.of.Origin, l.held()-n.LedgerMillis())
	}
	return nil
}

// busy is the message that tells other nodes that an origin has asked clients to back off.
type busy struct {
	Credential string `json:"credential"`
	Until      int64  `json:"until"`
}

// backOffIfBusy pauses the credential's calls on all nodes after a 429 response, or a 5xx response with
// Retry-After.
func (n *Proxy) backOffIfBusy(c *call, r *http.Response) {
	after := r.Header.Get("Retry-After")
	if r.StatusCode != http.StatusTooManyRequests && (after == "" || r.StatusCode < 500) {
		return
	}
	wait := defaultBackoff
	if s, err := strconv.ParseFloat(after, 64); err == nil && s >= 0 {
		wait = time.Duration(min(s, maxBackoff.Seconds()) * float64(time.Second))
	} else if at, err := http.ParseTime(after); err == nil {
		wait = min(at.Sub(n.Cfg.Clock.Now()), maxBackoff)
	}
	b := busy{c.name, n.LedgerMillis() + wait.Milliseconds()}
	n.budgetShares.line(c.name).hold(b.Until)
	n.NotifyPeers(route.NotifyBusy, b)
	if r.StatusCode == http.StatusTooManyRequests && wait > defaultBackoff { // defer tasks only if the origin gave a reset time, or they could retry forever
		n.throttle(c, b.Until, c.origin.Host+" is rate limiting calls")
	}
}

func (n *Proxy) onBusy(_ uint64, b busy) {
	if _, known := n.secrets.Known(b.Credential); known && b.Until < n.LedgerMillis()+2*maxBackoff.Milliseconds() {
		n.budgetShares.line(b.Credential).hold(b.Until)
	}
}
