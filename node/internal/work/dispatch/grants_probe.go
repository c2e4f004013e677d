package dispatch

// A node that hangs leaves its credits standing, and each task granted to it waits for its lease to expire. The leader
// therefore serves only a few standing credits of a peer from which nothing arrives. It delays the others, with their
// tasks, and sends a probe. Any traffic from the peer releases them; without it, the tasks are queued again.

import (
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

const (
	maxUnconfirmedCredits = 16                     // served before a probe
	lenderSilence         = 100 * time.Millisecond // before a probe, and again before its failure
	probeID               = 0                      // a response with this ID is a probe, and a recall with it the reply
)

// quietPeriod describes the time since a peer last sent anything.
type quietPeriod struct {
	received uint64 // bytes from the peer until then
	served   int    // standing credits
	servedAt time.Time
	probedAt time.Time
}

// isSilent reports whether a peer is lost or has failed its probe.
func (d *Dispatcher) isSilent(p *lendingPeer) (silent bool) {
	if received := d.router.Peers.Received(p.id); received != p.received {
		p.quietPeriod = quietPeriod{received: received}
	}
	return p.down || !p.probedAt.IsZero() && time.Since(p.probedAt) >= d.router.PeerTimeout(lenderSilence)
}

// delayForProbe reports whether a credit that has tasks must wait for a probe, and sends one if necessary.
func (d *Dispatcher) delayForProbe(c *heldCredit) bool {
	p, silence := c.from, d.router.PeerTimeout(lenderSilence)
	if p.served == 0 {
		p.servedAt = time.Now()
	}
	if p.served < maxUnconfirmedCredits && time.Since(p.servedAt) < silence {
		p.served++
		return false
	}
	if p.probedAt.IsZero() {
		p.probedAt = time.Now()
		d.appendResponse(p, probeID, sched.Front{}, nil)
		time.AfterFunc(silence, func() { route.Wake(d.granter.wake) })
	}
	p.delayed = append(p.delayed, c)
	return true
}

// releaseDelayed continues with a peer's delayed credits once its probe has an outcome.
func (d *Dispatcher) releaseDelayed(p *lendingPeer) {
	if len(p.delayed) == 0 {
		return
	}
	silent := d.isSilent(p)
	if !silent && !p.probedAt.IsZero() {
		return
	}
	delayed := p.delayed
	p.delayed = nil
	for _, c := range delayed {
		d.serveResumed(c, silent)
	}
}
