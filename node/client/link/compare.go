package link

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// The time between two comparisons doubles while the link takes no task.
const (
	minCompareInterval  = 5 * time.Second
	maxCompareInterval  = time.Minute
	idleCompareInterval = time.Hour
)

// isActive reports whether a comparison could find anything to do. If not, the link's polls tell the origin that no copy
// is left to stop, and retention relies on that.
func (d *direction) isActive() bool {
	return len(d.held)+len(d.carriers)+len(d.paused) > 0 || time.Now().Before(d.unsureUntil)
}

func (d *direction) beUnsure() {
	d.unsureUntil = time.Now().Add(unsureFor)
	d.compareWithin(minCompareInterval)
}

func (d *direction) compareWithin(wait time.Duration) {
	d.compareIn = minCompareInterval
	if at := time.Now().Add(wait); at.Before(d.compareAt) {
		d.compareAt = at
	}
}

// compareNow is for a change that the link knows to have missed.
func (d *direction) compareNow() {
	d.beUnsure()
	d.compareWithin(0)
}

// compare brings the held tasks and the carriers up to date, and acts on what differs between them. The
// package documentation has the rules; open applies those for tasks without a carrier.
func (d *direction) compare(ctx context.Context) error {
	if idle := time.Since(d.comparedAt); !d.isActive() && idle < idleCompareInterval {
		d.compareAt = d.comparedAt.Add(idleCompareInterval)
		return nil
	}
	if err := d.closeReported(ctx); err != nil { // or the receiver would list them
		return err
	}
	origin, err := d.origin.compare(ctx, api.LinkCompare{Digest: d.leaseDigest(), Blocked: d.atOrigin.digest,
		StoppedMillis: d.stoppedMillis, PausesMillis: d.atOrigin.pausesMillis})
	if err != nil {
		return err
	}
	if origin.AsOfMillis != 0 && d.stoppedMillis == nil { // the origin's format was raised during this session
		d.stoppedMillis = new(int64)
	}
	d.updateHeld(&origin)
	receiver, err := d.compareCarriers(ctx)
	if err != nil {
		return err
	}
	d.updateCarriers(&receiver)
	d.atOrigin.update(&origin)
	d.atReceiver.update(&receiver)
	d.comparedAt = time.Now()
	d.compareAt = d.comparedAt.Add(d.compareIn)
	d.compareIn = min(2*d.compareIn, maxCompareInterval)
	if err := d.stopCopies(ctx, origin.AsOfMillis); err != nil {
		return err
	}
	if err := d.pauseCopies(ctx, receiver.HasPaused); err != nil { // after the stops, because a cancelled task is no longer paused
		return err
	}
	if err := d.reportStalled(ctx, receiver.Stalled); err != nil {
		return err
	}
	return d.releaseForgotten(ctx, receiver.Leased)
}

func (d *direction) compareCarriers(ctx context.Context) (api.LinkState, error) {
	var digest api.LinkDigest
	for id := range d.carriers {
		digest.Add(id, 0)
	}
	return d.receiver.compare(ctx, api.LinkCompare{Carriers: true, Digest: digest, Blocked: d.atReceiver.digest})
}

func (d *direction) updateHeld(origin *api.LinkState) {
	listed := map[string]bool{}
	for _, l := range origin.Running {
		listed[d.hold(api.LinkHold{TaskID: l.TaskID, Epoch: l.Epoch}).TaskID] = true
	}
	for _, h := range origin.Unknown {
		listed[d.hold(h).TaskID] = true
	}
	maps.DeleteFunc(d.held, func(id string, h *heldTask) bool { return !listed[id] && (h.Unknown || !origin.Same) })
}

func (d *direction) updateCarriers(receiver *api.LinkState) {
	if !receiver.Same {
		listed := map[string]bool{}
		for _, c := range receiver.Carriers {
			listed[c.CarrierID] = true
			d.carriers[c.CarrierID] = &carrier{Carrier: c}
		}
		for id := range d.carriers {
			if !listed[id] {
				d.forgetCarrier(id)
			}
		}
	}
	for _, c := range d.carriers {
		c.doubted = 0
	}
	for _, s := range receiver.Stalled {
		if c := d.carriers[s.CarrierID]; c != nil {
			c.doubted = s.Doubted
		}
	}
}

// stopCopies ends the copies whose originals were cancelled, or have ended in another way. If none is left, it
// records asOfMillis, so that the next comparison lets the origin delete those originals.
func (d *direction) stopCopies(ctx context.Context, asOfMillis int64) error {
	var stops []api.CopyStop
	var orphans []*carrier
	for _, c := range d.carriers {
		if c.TaskEpoch == 0 { // it follows a retry at the receiver
			continue
		}
		if h := d.held[c.TaskID]; h == nil {
			orphans = append(orphans, c)
		} else if h.CancelRequested {
			stops = append(stops, api.CopyStop{CarrierID: c.CarrierID})
		}
	}
	results, err := exchange(ctx, d.origin, orphans, func(list []*carrier) (in api.LinkExchange) {
		for _, c := range list {
			in.Fetch = append(in.Fetch, c.TaskID)
		}
		return in
	})
	if err != nil {
		return err
	}
	for i, r := range results {
		if r.Task == nil || !r.Task.CancelRequested && !hasEnded(r.Task.State) {
			continue
		}
		stops = append(stops, api.CopyStop{CarrierID: orphans[i].CarrierID, Resolution: resolutionOf(r.Task), Doubted: r.Task.Doubted})
	}
	stopped, err := exchange(ctx, d.receiver, stops, func(list []api.CopyStop) api.LinkExchange { return api.LinkExchange{Stop: list} })
	needsRetry := func(r api.LinkResult) bool { return r.Error != nil && r.Error.Retry != api.RetryNo }
	if err == nil && asOfMillis != 0 && !slices.ContainsFunc(slices.Concat(results, stopped), needsRetry) {
		d.stoppedMillis = &asOfMillis
	}
	return err // the next comparison repeats what has failed
}

// hasEnded reports whether a task in this state needs no further attempt.
func hasEnded(state string) bool {
	return slices.Contains([]string{"completed", "failed", "cancelled", "timed_out", "rolling_back", "rolled_back"}, state)
}

// resolutionOf returns how a copy in doubt ends, now that a person or verifier has resolved its original.
func resolutionOf(original *api.LinkTask) string {
	switch {
	case original.Doubted == 0 || !hasEnded(original.State) || original.State == "rolling_back":
		return ""
	case original.State == "completed":
		return "completed"
	}
	return "rolled-back" // "not-done" would run it again
}

// reportStalled tells the origin which copies are in doubt, and what the others wait for.
func (d *direction) reportStalled(ctx context.Context, stalled []api.StalledCopy) error {
	reasons := map[string]string{}
	for _, s := range stalled {
		reasons[s.CarrierID] = s.Reason
	}
	index := d.indexCarriers()
	var reports []api.CopyReport
	for _, h := range d.held {
		c := index.of(h)
		if c == nil {
			continue
		}
		note := cmp.Or(reasons[c.CarrierID], d.waitReason(h, c))
		if c.doubted == 0 && h.note == note {
			continue
		}
		h.note = note
		r := d.reportOn(&c.Carrier, api.CopyOutcome{State: api.CopyWaiting, Error: h.note}, index)
		if c.doubted != 0 {
			r.State, r.Doubted = "unknown", c.doubted
		}
		reports = append(reports, r)
	}
	_, err := d.report(ctx, reports)
	return err
}

// releaseForgotten returns the leased carriers that the link is not working on. That is harmless if a poll is about to
// deliver them.
func (d *direction) releaseForgotten(ctx context.Context, leased []api.Held) error {
	queued := map[api.Held]bool{}
	for _, c := range slices.Concat(d.toCopy, d.toReport) {
		queued[api.Held{TaskID: c.CarrierID, Epoch: c.Epoch}] = true
	}
	leased = slices.DeleteFunc(leased, func(l api.Held) bool { return queued[l] })
	d.expect(leased...)
	for _, l := range leased {
		if c := d.carriers[l.TaskID]; c != nil {
			c.carriedAt = time.Time{} // a late poll delivers it with a stale epoch, so its close must not be deferred
		}
	}
	_, err := exchange(ctx, d.receiver, leased, func(list []api.Held) api.LinkExchange { return api.LinkExchange{Release: list} })
	return err
}
