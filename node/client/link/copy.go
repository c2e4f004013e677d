package link

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// reusedKeysFormat is the ledger format from which a cluster identifies a copy by its original.
const reusedKeysFormat = 8

// taskOf returns the held task that a carrier names, or nil if the carrier is no longer needed.
func (d *direction) taskOf(c *api.LeasedCarrier) *heldTask {
	if h := d.held[c.TaskID]; h != nil && h.Epoch == c.TaskEpoch && (!h.Unknown || c.FindOnly) {
		return h
	}
	return nil
}

func (h *heldTask) isLoaded() bool { return h != nil && h.task != nil && h.task.Copy != nil }

// copy creates one batch of copies for the leased carriers, or moves one part of a large payload.
func (d *direction) copy(ctx context.Context) error {
	d.copyAt = time.Time{}
	obsolete := d.sortCopies()
	if err := d.loadPayloads(ctx); err != nil {
		return err
	}
	obsolete = append(obsolete, d.sortCopies()...)
	batch, err := d.nextCopies(ctx)
	if err != nil {
		return err
	}
	d.toCopy = slices.Clone(d.toCopy[len(batch):])
	if batch, err = d.markEffects(ctx, batch); err != nil {
		return err
	}
	if err := d.sendCopies(ctx, batch); err != nil {
		return err
	}
	return d.close(ctx, obsolete)
}

// nextCopies returns the start of toCopy that can be sent in one request now.
func (d *direction) nextCopies(ctx context.Context) ([]api.LeasedCarrier, error) {
	list := d.copiesInTurn()
	inBatch := map[string]bool{} // a task can have two carriers, or two leases of one
	for i, c := range list {
		h := d.held[c.TaskID]
		inParts := h.isLoaded() && d.inputInParts(h)
		if inParts && i == 0 {
			if done, err := d.moveInput(ctx); !done {
				return nil, err
			}
			return list[:1], nil
		}
		if inParts || !h.isLoaded() || inBatch[c.TaskID] {
			break
		}
		inBatch[c.TaskID] = true
	}
	count := fitting(d.receiver.sendLimit(), list[:len(inBatch)], func(c api.LeasedCarrier) int { return d.held[c.TaskID].task.Copy.Size() })
	return list[:count], nil
}

// loadPayloads fetches the next payloads if the first carrier of the sorted toCopy lacks its own. It includes every task
// whose position is unknown.
func (d *direction) loadPayloads(ctx context.Context) error {
	if len(d.toCopy) == 0 || d.held[d.toCopy[0].TaskID].isLoaded() {
		return nil
	}
	list := make([]*heldTask, len(d.toCopy))
	for i := range d.toCopy {
		list[i] = d.held[d.toCopy[i].TaskID]
	}
	return d.load(ctx, list)
}

// load fetches one batch of the payloads that the given tasks lack.
func (d *direction) load(ctx context.Context, list []*heldTask) error {
	var missing []*heldTask
	for _, h := range list {
		if !h.isLoaded() && (len(missing) < d.fetchBatch || h.position.band == 0) {
			missing = append(missing, h)
		}
	}
	err := d.fetch(ctx, missing)
	omitted := len(slices.DeleteFunc(missing, (*heldTask).isLoaded))
	d.fetchBatch = nextBatch(d.fetchBatch, len(missing)-omitted, omitted > 0)
	return err
}

// markEffects marks the effects of a batch as sent, and returns the carriers that may get their copies. The next
// comparison releases the others.
func (d *direction) markEffects(ctx context.Context, batch []api.LeasedCarrier) ([]api.LeasedCarrier, error) {
	var effects []api.LeasedCarrier
	for _, c := range batch {
		if t := d.held[c.TaskID].task; t.Effect && !t.Sent {
			effects = append(effects, c)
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
		}
	}
	return slices.DeleteFunc(batch, func(c api.LeasedCarrier) bool { return d.held[c.TaskID].task == nil }), err
}

// refreshFormat asks the receiver for its format before a copy would lose its customer. The last comparison may be an hour
// old, and predate the receiver's upgrade.
func (d *direction) refreshFormat(ctx context.Context, list []*heldTask) error {
	hasCustomer := func(h *heldTask) bool { return h.task.Copy.Task.Customer != "" }
	if d.atReceiver.format >= api.CustomerFormat || !slices.ContainsFunc(list, hasCustomer) {
		return nil
	}
	state, err := d.compareCarriers(ctx)
	if err != nil {
		return err
	}
	d.atReceiver.format = state.Format
	return nil
}

// copySpec returns the copy of a loaded task, as the receiver should get it now.
func (d *direction) copySpec(h *heldTask) api.CopySpec {
	spec := *h.task.Copy
	if !d.atReceiver.isCurrent() {
		spec.Original = ""
	}
	if d.atReceiver.format < reusedKeysFormat {
		spec.History = ""
		spec.KeyRetentionMillis = 0
	}
	if d.atReceiver.format < api.CustomerFormat {
		spec.Task.Customer = ""
		if spec.Verifies != nil {
			spec.Verifies = new(*spec.Verifies)
			spec.Verifies.Customer = ""
		}
	}
	if spec.Task.Deadline != nil {
		spec.SecondsLeft -= time.Since(h.fetchedAt).Seconds()
	}
	return spec
}

func (d *direction) sendCopies(ctx context.Context, batch []api.LeasedCarrier) error {
	held := make([]*heldTask, len(batch))
	for i, c := range batch {
		held[i] = d.held[c.TaskID]
	}
	if err := d.refreshFormat(ctx, held); err != nil {
		return err
	}
	copies := make([]api.NewCopy, len(batch))
	for i, c := range batch {
		h := held[i]
		copies[i] = api.NewCopy{Held: api.Held{TaskID: c.CarrierID, Epoch: c.Epoch}, CopySpec: d.copySpec(h), Sent: h.task.Sent, FindOnly: c.FindOnly}
		if !h.Unknown { // the origin has leased the effect again, so it knows that the doubted attempt did nothing
			copies[i].NotDone = h.task.Doubted
		}
	}
	request := func(list []api.NewCopy) api.LinkExchange { return api.LinkExchange{Copy: list} }
	results, err := exchange(ctx, d.receiver, copies, request)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" { // a node before 0.5.0 runs every verifier
		for i := range copies {
			copies[i].Verifies = nil
		}
		results, err = exchange(ctx, d.receiver, copies, request)
	}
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
