package link

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// pollKind is the purpose of a long poll. A direction has at most one of each kind in flight.
type pollKind int

const (
	takePoll    pollKind = iota // for the origin's tasks
	watchPoll                   // replaces it while the link has no room for tasks
	carrierPoll                 // for the receiver's carriers
	pollKinds
)

type pollResult struct {
	api.LinkLeases
	kind   pollKind
	digest api.LinkDigest // of the request
	err    error
}

// startPolls starts the polls that are needed and not in flight.
func (d *direction) startPolls(ctx context.Context) {
	if !d.inFlight[takePoll] {
		if room := d.room(); room > 0 {
			d.poll(ctx, takePoll, d.origin, d.takeRequest(room))
		} else if !d.inFlight[watchPoll] {
			d.poll(ctx, watchPoll, d.origin, d.takeRequest(0))
		}
	}
	roomForReports := len(d.toReport) < maxBatch && outcomesSize(d.toReport) < maxLoadedBytes
	if !d.inFlight[carrierPoll] && len(d.carriers) > len(d.toCopy)+len(d.toReport) && roomForReports {
		d.poll(ctx, carrierPoll, d.receiver, api.LinkLeaseRequest{Carriers: true, Max: d.carrierBatch})
	}
}

// room returns how many tasks the link may take now.
func (d *direction) room() int {
	var loaded int
	for _, h := range d.held {
		if h.task != nil && h.task.Copy != nil {
			loaded += h.task.Copy.Size()
		}
	}
	if d.fullFor > 0 || loaded > maxLoadedBytes {
		return 0
	}
	if d.takesPerCapability() {
		return min(d.takeBatch, api.MaxLinkHeldTotal-len(d.held))
	}
	return min(d.takeBatch, api.MaxLinkHeld-len(d.held))
}

// takesPerCapability reports whether a capability may be full, so that the origin must choose among the others.
func (d *direction) takesPerCapability() bool {
	return len(d.held) >= api.MaxLinkHeld && d.atOrigin.isCurrent()
}

func (d *direction) takeRequest(room int) api.LinkLeaseRequest {
	return api.LinkLeaseRequest{Max: room, PerCapability: room > 0 && d.takesPerCapability(), Digest: d.leaseDigest(), Watch: d.isActive(), Declarations: d.declarations}
}

func (d *direction) poll(ctx context.Context, kind pollKind, at *end, in api.LinkLeaseRequest) {
	in.WaitSeconds = pollWait.Seconds()
	r := pollResult{kind: kind, digest: in.Digest}
	results, abort := d.results, d.abort
	d.inFlight[kind] = true
	d.polls.Go(func() {
		r.LinkLeases, r.err = at.lease(ctx, in)
		if r.Contested { // the direction may be busy, and the other link waits only briefly
			abort(errContested)
		}
		results <- r
	})
}

func (d *direction) applyPoll(ctx context.Context, r pollResult) error {
	d.inFlight[r.kind] = false
	if r.err != nil {
		return r.err
	}
	if r.Unclosed != nil { // a poll of either direction closes the carriers of uploads
		d.compareNow()
		d.wakeOpposite()
	}
	if r.kind == carrierPoll {
		d.carrierBatch = nextBatch(d.carrierBatch, len(r.Carriers), r.Truncated)
		d.addCarriers(r.Carriers)
		return nil
	}
	var loaded int
	for i := range r.Tasks {
		t := &r.Tasks[i]
		d.hold(t.LinkHold).describe(t)
		d.compareWithin(minCompareInterval)
		if t.About != "" { // a cancellation must cross first
			d.compareWithin(0)
		}
		if t.Copy != nil {
			loaded++
		}
	}
	d.takeBatch = nextBatch(d.takeBatch, loaded, r.Truncated)
	if r.Differs && r.digest == d.leaseDigest() { // otherwise the link's own work may explain it
		d.compareNow()
	}
	if r.Declarations != nil { // or the origin has changed a pause, or has retried a copy
		d.compareWithin(0)
		d.wakeOpposite()
		return d.declare(ctx, r.Declarations)
	}
	return nil
}

// wakeOpposite makes the opposite direction compare.
func (d *direction) wakeOpposite() {
	select {
	case d.opposite.woken <- struct{}{}:
	default:
	}
}

// nextBatch shrinks a batch to what has fitted in a response, and doubles one that was full.
func nextBatch(size, got int, truncated bool) int {
	if truncated {
		return max(got, 1)
	}
	return min(max(size, 2*got), maxBatch)
}

func (h *heldTask) describe(t *api.LinkTask) {
	h.task = t
	h.position.describe(t)
	h.fetchedAt = time.Now()
}

func (d *direction) addCarriers(leased []api.LeasedCarrier) {
	for _, c := range leased {
		if d.carriers[c.CarrierID] == nil {
			d.carriers[c.CarrierID] = &carrier{Carrier: c.Carrier}
		}
		if c.Outcome != nil {
			d.toReport = append(d.toReport, c)
		} else {
			d.toCopy = append(d.toCopy, c)
		}
	}
}

// declare stores the origin's declarations at the receiver, which is the origin of the tasks that they apply to.
func (d *direction) declare(ctx context.Context, declared *api.LinkDeclarations) error {
	_, err := exchange(ctx, d.receiver, declared.List, func(list []api.Declaration) api.LinkExchange { return api.LinkExchange{Declare: list} })
	if err == nil {
		d.declarations = declared.Digest
	}
	return err
}
