package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	minDeferral      = time.Second     // tasks are deferred only for a longer delay
	unstatedDeferral = 5 * time.Second // at least, after a 429 without a delay
)

// awaitOrigin waits until the call's model is no longer held back or the call is chosen as a probe, or
// rejects the call. Calls that name no model share one hold.
func (n *Proxy) awaitOrigin(ctx context.Context, c *call) error {
	if !n.holds.active.Load() {
		return nil
	}
	model, deadline := c.quote.Model, n.LedgerMillis()+maxHoldWait
	for waitedFor := (*heldCalls)(nil); ; {
		now := n.LedgerMillis()
		t, held := n.holds.enter(c.name, c.of.Millis, model, now)
		switch {
		case !held && waitedFor == nil:
			return nil
		case !held:
			route.Sleep(ctx, min(millis(waitedFor.released.Add(1)*releasePace), millis(probeGrace)))
			waitedFor = nil
			continue
		case t.probe:
			c.probeAt = now
			n.NotifyPeers(route.NotifyHold, t.hold) // other nodes need not probe too
			return nil
		case t.Until > deadline || ctx.Err() != nil:
			c.reportOutage()
			return problem.UpstreamBusy(c.of.Origin, describeHold(model, spec.TimeOf(t.Until), spec.TimeOf(t.Probe)), t.Until-now)
		}
		timer := time.NewTimer(millis(t.Probe - now))
		select {
		case <-t.changed:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		route.Sleep(ctx, millis(releasePace*int64(urgencies["critical"]-urgencies[c.who.Priority]))) // give way to higher priorities
		waitedFor = t.of
	}
}

func describeHold(model string, until, probe time.Time) string {
	calls := "calls without a model"
	if model != "" {
		calls = fmt.Sprintf("calls for model %q", model)
	}
	return fmt.Sprintf("%s are held back until %s or until a probe succeeds; the next probe is at %s", calls, until.Format(time.RFC3339), probe.Format(time.RFC3339))
}

// backOffIfBusy holds back the call's model on all nodes if the origin reports a shared limit and
// its end. It ends the hold if the call is a probe that has met no limit.
func (n *Proxy) backOffIfBusy(c *call, r *http.Response, errorText []byte) {
	limit := limitKey{c.name, c.quote.Model}
	if r.StatusCode < http.StatusBadRequest {
		n.unstated.end(limit)
	}
	if r.StatusCode < http.StatusTooManyRequests && c.probeAt == 0 {
		return
	}
	b := dial.BackoffOf(r, errorText, n.Cfg.Clock.Now())
	now := n.LedgerMillis()
	h := hold{Credential: c.name, Version: c.of.Millis, Model: c.quote.Model}
	switch {
	case b.Shared && c.atOrigin(r.Request.URL):
		h.Status, h.Since, h.Last, h.Until = r.StatusCode, now, now, now+b.Delay.Milliseconds()
		h.Probe = nextProbe(now, h.Until)
		n.announce(h)
		if b.Limited && b.Delay > minDeferral {
			n.throttle(c, lease.Throttle{UntilMillis: h.Until, Reason: c.origin.Host + " is rate limiting calls"})
		}
	case b.Limited && c.atOrigin(r.Request.URL) && c.probeAt == 0:
		n.throttle(c, lease.Throttle{UntilMillis: n.unstated.extend(limit, now), Reason: c.origin.Host + " is rate limiting calls"})
	case c.probeAt != 0 && r.StatusCode < http.StatusInternalServerError:
		h.Ended, h.Last = true, c.probeAt
		n.announce(h)
	}
}

// peekError returns the decoded start of the body of a 429 response or of a possible spend cap, and leaves the body unread.
func peekError(r *http.Response, isModelCall bool) []byte {
	matters := r.StatusCode == http.StatusTooManyRequests || isModelCall && mayBeSpendCap(r.StatusCode)
	if !matters || r.Body == http.NoBody {
		return nil
	}
	list, err := codingsOf(r.Header)
	if err != nil {
		return nil
	}
	var raw bytes.Buffer
	decoded := list.decode(io.TeeReader(io.LimitReader(r.Body, dial.ErrorBytes), &raw))
	start, _ := io.ReadAll(io.LimitReader(decoded, dial.ErrorBytes)) // a part is enough
	r.Body = readCloser{io.MultiReader(&raw, r.Body), r.Body}
	return start
}

func (n *Proxy) announce(h hold) {
	n.onHold(0, h)
	n.NotifyPeers(route.NotifyHold, h)
}

func (n *Proxy) onHold(_ uint64, h hold) {
	// A call that began before the credential was replaced says nothing about the new secret.
	if x, known := n.secrets.Known(h.Credential); h.Ended || known && h.Version >= x.Millis && h.Until < n.LedgerMillis()+2*dial.MaxRetryAfter.Milliseconds() {
		n.holds.apply(h)
	}
}

// busy is how nodes of earlier releases report that an origin has asked clients to back off.
type busy struct {
	Credential string `json:"credential"`
	Until      int64  `json:"until"`
}

// onBusy holds back only calls without a model, because the notification names none.
func (n *Proxy) onBusy(peer uint64, b busy) {
	if x, known := n.secrets.Known(b.Credential); known {
		now := n.LedgerMillis()
		n.onHold(peer, hold{Credential: x.Name, Version: x.Millis, Status: http.StatusTooManyRequests, Since: now, Last: now, Until: b.Until, Probe: nextProbe(now, b.Until)})
	}
}

// EndHolds ends the holds of a credential on all nodes.
func (n *Proxy) EndHolds(name string) { n.announce(hold{Credential: name, Ended: true, All: true}) }

// Holds returns the holds of a credential that was last updated at version.
func (n *Proxy) Holds(name string, version int64) []api.CredentialHold {
	return n.holds.describe(name, version, n.LedgerMillis())
}

// expireHolds forgets the holds that no call has ended.
func (n *Proxy) expireHolds() {
	n.Every(time.Minute, func() { n.holds.expire(n.LedgerMillis()) })
}
