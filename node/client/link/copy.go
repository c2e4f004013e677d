package link

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// maxFetch limits the tasks whose payloads one request asks for, because only some of them may fit.
const maxFetch = 100

// taskOf returns the held task that a carrier names, or nil if the carrier is no longer needed.
func (d *direction) taskOf(c *api.LeasedCarrier) *heldTask {
	if h := d.held[c.TaskID]; h != nil && h.Epoch == c.TaskEpoch && (!h.Unknown || c.FindOnly) {
		return h
	}
	return nil
}

func (h *heldTask) isLoaded() bool { return h != nil && h.task != nil && h.task.Copy != nil }

// copy creates one batch of copies for the leased carriers.
func (d *direction) copy(ctx context.Context) error {
	if err := d.loadPayloads(ctx); err != nil {
		return err
	}
	var batch, rest, obsolete []api.LeasedCarrier
	inBatch := map[string]bool{} // a task can have two carriers, or two leases of one
	for _, c := range d.toCopy {
		switch h := d.taskOf(&c); {
		case h == nil:
			obsolete = append(obsolete, c)
		case h.isLoaded() && !inBatch[c.TaskID]:
			inBatch[c.TaskID] = true
			batch = append(batch, c)
		default:
			rest = append(rest, c)
		}
	}
	count, size := fitting(d.copyBudget, batch, func(c api.LeasedCarrier) int { return d.held[c.TaskID].task.Copy.Size() })
	d.toCopy = slices.Concat(batch[count:], rest)
	batch, err := d.markEffects(ctx, batch[:count])
	if err != nil {
		return err
	}
	began := time.Now()
	err = d.sendCopies(ctx, batch)
	d.copyBudget.learn(size, time.Since(began))
	if err != nil {
		return err
	}
	return d.close(ctx, obsolete)
}

// loadPayloads fetches payloads if no leased carrier has its own in memory.
func (d *direction) loadPayloads(ctx context.Context) error {
	var missing []*heldTask
	for i := range d.toCopy {
		h := d.taskOf(&d.toCopy[i])
		if h.isLoaded() {
			return nil
		}
		if h != nil && len(missing) < maxFetch {
			missing = append(missing, h)
		}
	}
	return d.fetch(ctx, missing)
}

// markEffects marks the effects of a batch as sent, and returns the carriers that may get their copies. The next
// comparison releases the others.
func (d *direction) markEffects(ctx context.Context, batch []api.LeasedCarrier) (ready []api.LeasedCarrier, _ error) {
	var effects []api.LeasedCarrier
	for _, c := range batch {
		if t := d.held[c.TaskID].task; t.Effect && !t.Sent {
			effects = append(effects, c)
		} else {
			ready = append(ready, c)
		}
	}
	results, err := exchange(ctx, d.origin, effects, func(list []api.LeasedCarrier) (in api.LinkExchange) {
		for _, c := range list {
			in.Mark = append(in.Mark, api.Held{TaskID: c.TaskID, Epoch: c.TaskEpoch})
		}
		return in
	})
	for i, r := range results {
		if r.Error != nil {
			d.held[effects[i].TaskID].task = nil
			d.itemFailed(d.origin, r.Error)
			continue
		}
		ready = append(ready, effects[i])
	}
	return ready, err
}

func (d *direction) sendCopies(ctx context.Context, batch []api.LeasedCarrier) error {
	copies := make([]api.NewCopy, len(batch))
	for i, c := range batch {
		h := d.held[c.TaskID]
		copies[i] = api.NewCopy{Held: api.Held{TaskID: c.CarrierID, Epoch: c.Epoch}, CopySpec: *h.task.Copy, Sent: h.task.Sent, FindOnly: c.FindOnly}
		if copies[i].Task.Deadline != nil {
			copies[i].SecondsLeft -= time.Since(h.fetchedAt).Seconds()
		}
		if !h.Unknown { // the origin has leased the effect again, so it knows that the doubted attempt did nothing
			copies[i].NotDone = h.task.Doubted
		}
	}
	results, err := exchange(ctx, d.receiver, copies, func(list []api.NewCopy) api.LinkExchange { return api.LinkExchange{Copy: list} })
	for i, r := range results {
		c := batch[i]
		d.held[c.TaskID].task = nil
		if c.Outcome = r.Outcome; c.Outcome != nil {
			d.toReport = append(d.toReport, c)
		}
		if r.Error != nil {
			d.itemFailed(d.receiver, r.Error)
		}
	}
	return err
}
