package link

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// The pause after a receiver has rejected a carrier doubles.
const (
	minFullPause = 100 * time.Millisecond
	maxFullPause = 10 * time.Second
)

// transfer does one batch of each step, the reports first. It returns true if more is ready.
func (d *direction) transfer(ctx context.Context) (busy bool, _ error) {
	d.noteArrivals()
	d.forgetPartials()
	defer d.shedPayloads()
	if err := d.reportCarriers(ctx); err != nil {
		return false, err
	}
	wanted, err := d.needCarriers(ctx)
	if err != nil {
		return false, err
	}
	if next := d.nextToCarry(wanted); len(next) > 0 {
		return true, d.carry(ctx, next)
	}
	if err := d.copy(ctx); err != nil {
		return false, err
	}
	opened, err := d.open(ctx, wanted)
	if due := d.receiver.reported.dueAt(); err == nil && !due.IsZero() && !time.Now().Before(due) {
		err = d.closeReported(ctx)
	}
	canCopy := len(d.toCopy) > 0 && d.copyAt.IsZero()
	return opened || canCopy || len(d.toReport) > 0, err
}

// fetch describes held tasks, and forgets those that the link no longer holds.
func (d *direction) fetch(ctx context.Context, list []*heldTask) error {
	results, err := exchange(ctx, d.origin, list, func(list []*heldTask) (in api.LinkExchange) {
		for _, h := range list {
			in.Fetch = append(in.Fetch, h.TaskID)
		}
		return in
	})
	for i, r := range results {
		if r.Task != nil && r.Task.State == "" {
			d.hold(r.Task.LinkHold).describe(r.Task)
			continue
		}
		delete(d.held, list[i].TaskID)
		if r.Error != nil {
			d.itemFailed(d.origin, r.Error)
		}
	}
	return err
}

// withoutCarrier returns the held tasks that have no carrier, in the order of their queue.
func (d *direction) withoutCarrier(index carrierIndex) []*heldTask {
	list := slices.DeleteFunc(slices.Collect(maps.Values(d.held)), func(h *heldTask) bool { return index.of(h) != nil })
	slices.SortFunc(list, byPosition)
	return list
}

// needCarriers returns the next held tasks that should get a carrier, in order. It reports why others get none.
func (d *direction) needCarriers(ctx context.Context) (wanted []*heldTask, _ error) {
	index := d.indexCarriers()
	if err := d.fetch(ctx, slices.DeleteFunc(d.withoutCarrier(index), func(h *heldTask) bool { return h.task != nil })); err != nil {
		return nil, err
	}
	var reports []api.CopyReport
	for _, h := range d.withoutCarrier(index) {
		mayStillAct := func(c *carrier) bool { return c.doubted == 0 }
		switch outcome := d.outcomeWithoutCopy(h.task); {
		case outcome != nil:
			reports = append(reports, api.CopyReport{Held: api.Held{TaskID: h.TaskID, Epoch: h.Epoch}, CopyOutcome: *outcome})
		case d.isPaused(h):
			h.task.Copy = nil // its payload must not use up the room of other tasks
		case h.task.About != "" && slices.ContainsFunc(index[h.task.About], mayStillAct):
		case len(wanted) < min(d.openBatch, d.receiver.sendLimit()/itemOverhead):
			wanted = append(wanted, h)
		}
	}
	_, err := d.report(ctx, reports)
	return wanted, err
}

// open gives carriers to held tasks. It returns true if it has opened any.
func (d *direction) open(ctx context.Context, wanted []*heldTask) (bool, error) {
	if len(wanted) == 0 {
		d.fullFor = 0
		return false, nil
	}
	if time.Now().Before(d.openAt) {
		return false, nil
	}
	if d.carriable(wanted) == len(wanted) { // they follow once the earlier tasks have their copies
		return d.awaitTurn(wanted[0]), nil
	}
	if err := d.closeReported(ctx); err != nil { // they count against the receiver's quota
		return false, err
	}
	carriers := make([]api.NewCarrier, len(wanted))
	for i, h := range wanted {
		carriers[i] = api.NewCarrier{CarrierInput: api.CarrierInput{TaskID: h.TaskID, TaskEpoch: h.Epoch, Key: h.task.Key, FindOnly: h.task.Sent},
			Priority: h.task.Priority}
	}
	return d.submitCarriers(ctx, carriers)
}

// outcomeWithoutCopy returns the outcome of a held task without a carrier, or nil if it should get one.
func (d *direction) outcomeWithoutCopy(t *api.LinkTask) *api.CopyOutcome {
	switch {
	case t.Sent:
		return nil // its carrier only looks for the copy
	case t.Unknown:
		return &api.CopyOutcome{State: "cancelled", Error: "it was cancelled before it reached the " + d.receiver.name}
	case t.Keyed:
		return &api.CopyOutcome{State: "failed", Error: "a keyed run cannot cross a link; submit a task that sends the message at the " + d.receiver.name}
	}
	return nil
}

func (d *direction) submitCarriers(ctx context.Context, wanted []api.NewCarrier) (opened bool, _ error) {
	results, err := exchange(ctx, d.receiver, wanted, func(list []api.NewCarrier) api.LinkExchange { return api.LinkExchange{Open: list} })
	if err != nil {
		return false, err
	}
	var accepted int
	for i, r := range results {
		if r.Error != nil {
			d.itemFailed(d.receiver, r.Error)
			continue
		}
		d.carriers[r.CarrierID] = &carrier{Carrier: api.Carrier{CarrierID: r.CarrierID, CarrierInput: wanted[i].CarrierInput}}
		d.expect(api.Held{TaskID: r.CarrierID})
		accepted++
	}
	return d.pace(accepted, len(wanted)), nil
}

// pace slows down while the receiver is full. It returns true if the receiver has accepted every carrier.
func (d *direction) pace(accepted, sent int) bool {
	full := accepted < sent
	d.openBatch = nextBatch(d.openBatch, accepted, full)
	switch {
	case !full:
		d.fullFor = 0
	case accepted > 0:
		d.fullFor = minFullPause
	default:
		d.fullFor = min(max(2*d.fullFor, minFullPause), maxFullPause)
	}
	d.openAt = time.Now().Add(d.fullFor)
	return !full
}

// report sends reports to the origin, and returns for each whether the origin has dealt with it.
func (d *direction) report(ctx context.Context, reports []api.CopyReport) (done []bool, _ error) {
	results, err := exchange(ctx, d.origin, reports, func(list []api.CopyReport) api.LinkExchange { return api.LinkExchange{Report: list} })
	for i, r := range results {
		done = append(done, r.Error == nil || r.Error.Retry == api.RetryNo)
		if r.Error != nil {
			d.itemFailed(d.origin, r.Error)
		}
		staysOpen := reports[i].State == api.CopyWaiting || reports[i].State == "unknown"
		if h := d.held[reports[i].TaskID]; h != nil && h.Epoch == reports[i].Epoch && !staysOpen {
			delete(d.held, h.TaskID)
		}
	}
	return done, err
}

// reportOn returns the report on a carrier's copy.
func (d *direction) reportOn(c *api.Carrier, outcome api.CopyOutcome, index carrierIndex) api.CopyReport {
	r := api.CopyReport{Held: api.Held{TaskID: c.TaskID, Epoch: c.TaskEpoch}, CopyOutcome: outcome}
	r.Expired = r.Expired && d.atOrigin.isCurrent()
	if h := d.held[c.TaskID]; h != nil {
		if own := index.of(h); own != nil && own.CarrierID == c.CarrierID {
			r.Epoch = h.Epoch
		}
	}
	return r
}

// reportCarriers reports one batch of finished copies, and completes their carriers.
func (d *direction) reportCarriers(ctx context.Context) error {
	batch, err := d.nextReports(ctx)
	if err != nil || len(batch) == 0 {
		return err
	}
	index := d.indexCarriers()
	reports := make([]api.CopyReport, len(batch))
	for i := range batch {
		reports[i] = d.reportOn(&batch[i].Carrier, *batch[i].Outcome, index)
	}
	done, err := d.report(ctx, reports)
	if err != nil {
		return err
	}
	var finished []api.LeasedCarrier
	for i := range batch {
		if done[i] && !d.deferClose(&batch[i]) {
			finished = append(finished, batch[i])
		}
	}
	return d.close(ctx, finished)
}

// close completes leased carriers.
func (d *direction) close(ctx context.Context, list []api.LeasedCarrier) error {
	results, err := exchange(ctx, d.receiver, list, func(list []api.LeasedCarrier) (in api.LinkExchange) {
		for _, c := range list {
			in.Close = append(in.Close, api.Held{TaskID: c.CarrierID, Epoch: c.Epoch})
		}
		return in
	})
	for i, r := range results {
		if r.Error != nil {
			d.itemFailed(d.receiver, r.Error)
			continue
		}
		d.forgetCarrier(list[i].CarrierID)
	}
	return err
}

// forgetCarrier removes a carrier that has ended. If the link still holds its task, it must read the task's mark again.
func (d *direction) forgetCarrier(id string) {
	if c := d.carriers[id]; c != nil && d.held[c.TaskID] != nil && d.held[c.TaskID].Epoch == c.TaskEpoch {
		d.held[c.TaskID].task = nil
	}
	delete(d.carriers, id)
}
