package link

// An upload that is no effect needs no mark between its carrier and its copy, so one request can ask for both, and bring
// back the outcome. The hub answers with the state that each carrier has reached, and the separate steps continue from there.

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// slowCopyMemory is how long a copy that has not ended keeps later requests from waiting for their outcomes.
const slowCopyMemory = 10 * time.Second

// carriable returns how many of the first tasks need no separate steps. A full receiver gets no payload to reject.
func (d *direction) carriable(wanted []*heldTask) int {
	if !d.receiver.line.carries || d.fullFor > 0 {
		return 0
	}
	if i := slices.IndexFunc(wanted, d.needsSteps); i >= 0 {
		return i
	}
	return len(wanted)
}

// needsSteps reports whether a described task gets its carrier and its copy in separate requests. Only the carrier's epoch
// keeps a late duplicate of a request from retrying a copy.
func (d *direction) needsSteps(h *heldTask) bool {
	t := h.task
	if t.Effect || t.Unknown || t.About != "" {
		return true
	}
	return h.isLoaded() && (t.Copy.Retried || d.inputInParts(h))
}

// nextToCarry returns the start of wanted that can be carried now. A critical task shares no request with a backlog.
func (d *direction) nextToCarry(wanted []*heldTask) []*heldTask {
	list := wanted[:d.carriable(wanted)]
	overtaking, _ := slices.BinarySearchFunc(list, true, func(h *heldTask, _ bool) int {
		if preceded, _ := d.precededBy(h); preceded || h.position.band != list[0].position.band {
			return 1
		}
		return -1
	})
	return list[:overtaking]
}

// carry sends one batch of the given tasks, or loads their payloads.
func (d *direction) carry(ctx context.Context, list []*heldTask) error {
	if !list[0].isLoaded() {
		return d.load(ctx, list)
	}
	if i := slices.IndexFunc(list, func(h *heldTask) bool { return !h.isLoaded() }); i >= 0 {
		list = list[:i]
	}
	list = list[:fitting(d.receiver.sendLimit(), list, func(h *heldTask) int { return h.task.Copy.Size() })]
	if err := d.refreshFormat(ctx, list); err != nil {
		return err
	}
	in := api.LinkExchange{Close: d.receiver.reported.take(), Wait: d.canWait(len(list))}
	for _, h := range list {
		in.Carry = append(in.Carry, api.CarriedTask{Held: api.Held{TaskID: h.TaskID, Epoch: h.Epoch}, CopySpec: d.copySpec(h)})
	}
	out, err := d.receiver.exchangeBatch(ctx, in, len(list))
	if err != nil {
		return err
	}
	if out.Unclosed != nil {
		d.itemFailed(d.receiver, out.Unclosed)
	}
	var accepted int
	for i := range out.Results {
		r := &out.Results[i]
		if r.Error != nil {
			d.itemFailed(d.receiver, r.Error)
		}
		if r.CarrierID != "" {
			d.noteCarried(list[i], api.Carrier{CarrierID: r.CarrierID, CarrierInput: in.Carry[i].CarrierInput()}, r)
			accepted++
		}
	}
	d.addCarriers(out.Carriers)
	d.pace(accepted, len(list))
	return nil
}

// canWait reports whether a request with this many tasks may wait for their outcomes. The direction does nothing else in
// that time, so it must have nothing else to do, and no sign that further tasks will come before these end.
func (d *direction) canWait(tasks int) bool {
	if len(d.held) > len(d.carriers)+tasks || len(d.toCopy)+len(d.toReport)+len(d.results) > 0 {
		return false
	}
	for _, c := range d.carriers {
		if time.Since(c.carriedAt) < slowCopyMemory {
			return false
		}
	}
	return true
}

// noteCarried records the state that a carry request has left a task's carrier in.
func (d *direction) noteCarried(h *heldTask, c api.Carrier, r *api.LinkResult) {
	d.carriers[c.CarrierID] = &carrier{Carrier: c, carriedAt: time.Now()}
	if !r.Uncopied {
		h.task = nil
	}
	switch {
	case r.Epoch != 0:
		d.addCarriers([]api.LeasedCarrier{{Carrier: c, Epoch: r.Epoch, Outcome: r.Outcome}})
	case r.Uncopied:
		d.expect(api.Held{TaskID: c.CarrierID})
	}
}
