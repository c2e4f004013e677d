package link

// A payload that exceeds the line's budget crosses in parts, one in each round of its direction. More urgent tasks pass
// between two parts, and an outage wastes at most one. The hub's side is in uploads.go and downloads.go of package sites.
//
// A payload that exceeds its destination's limit does not cross. The link sends its sizes instead, and the destination
// refuses it; see oversized.go of package sites.

import (
	"context"
	"encoding/json"
	"maps"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/linkwire"
)

// partial is a payload of which some parts have crossed.
type partial struct {
	ref  api.LinkPayloadRef
	sent int    // of an upload
	text []byte // of a download
}

// partialOf returns the progress of a task's or carrier's payload.
func (d *direction) partialOf(id string, ref api.LinkPayloadRef) *partial {
	if p := d.partials[id]; p == nil || p.ref != ref {
		d.partials[id] = &partial{ref: ref}
	}
	return d.partials[id]
}

func (d *direction) forgetPartials() {
	maps.DeleteFunc(d.partials, func(id string, _ *partial) bool { return d.held[id] == nil && d.carriers[id] == nil })
}

// exceedsLimit reports whether an end is known to refuse an input, context or result of the given size.
func (e *end) exceedsLimit(size int) bool { return e.maxPayload > 0 && size > e.maxPayload }

// withheldSizes returns the sizes of a payload if an end would refuse it, and otherwise nil. described has the sizes if
// the payload is still at the hub.
func (e *end) withheldSizes(payload api.LinkPayload, described *api.LinkPayloadSizes) *api.LinkPayloadSizes {
	if described == nil {
		described = linkwire.SizesOf(payload)
	}
	if !e.exceedsLimit(max(described.Input, described.Context, described.Result)) {
		return nil
	}
	return described
}

// needsUpload reports whether a payload of the given size goes to an end in parts.
func (d *direction) needsUpload(to *end, id string, size int) bool {
	return to.line.parts && (size > to.sendLimit() || d.partials[id] != nil)
}

// uploadPart sends the next part of a payload. When it is done, ref replaces the payload, or is nil if the hub has refused
// the upload. The payload must then be sent whole.
func (d *direction) uploadPart(ctx context.Context, to *end, id string, payload api.LinkPayload) (ref *api.LinkPayloadRef, done bool, _ error) {
	encoded := linkwire.Encode(payload)
	p := d.partialOf(id, api.LinkPayloadRefOf(encoded))
	part := api.LinkUpload{LinkPayloadRef: p.ref, Offset: p.sent, Text: linkwire.Part(encoded, p.sent, to.sendLimit())}
	results, err := exchange(ctx, to, []api.LinkUpload{part}, func(list []api.LinkUpload) api.LinkExchange { return api.LinkExchange{Upload: list} })
	if err != nil || results[0].Error != nil {
		return nil, err == nil, err
	}
	p.sent = results[0].Received
	return &p.ref, p.sent == p.ref.Bytes, nil
}

// downloadPart reads the next part of a payload, and returns the payload after the last one. gone is true if the hub no
// longer has it.
func (d *direction) downloadPart(ctx context.Context, from *end, q api.LinkDownload, ref api.LinkPayloadRef) (payload *api.LinkPayload, gone bool, _ error) {
	p := d.partialOf(q.TaskID, ref)
	q.Offset = len(p.text)
	results, err := exchange(ctx, from, []api.LinkDownload{q}, func(list []api.LinkDownload) api.LinkExchange { return api.LinkExchange{Download: list} })
	if err != nil {
		return nil, false, err
	}
	p.text = append(p.text, results[0].Text...)
	if results[0].Text != "" && len(p.text) < ref.Bytes {
		return nil, false, nil
	}
	delete(d.partials, q.TaskID)
	if api.LinkPayloadRefOf(p.text) != ref || json.Unmarshal(p.text, &payload) != nil {
		d.beUnsure()
		return nil, true, nil
	}
	return payload, false, nil
}

// inputInParts reports whether a loaded task's payload crosses in parts, or is withheld.
func (d *direction) inputInParts(h *heldTask) bool {
	c := h.task.Copy
	oversized := d.receiver.exceedsLimit(max(len(c.Task.Input), len(c.Task.Context)))
	return oversized || c.Payload != nil || d.needsUpload(d.receiver, h.TaskID, c.Size())
}

// moveInput moves one part for the first carrier of toCopy, and returns true once its copy can be sent.
func (d *direction) moveInput(ctx context.Context) (bool, error) {
	h := d.taskOf(&d.toCopy[0])
	c := h.task.Copy
	input := api.LinkPayload{Input: c.Task.Input, Context: c.Task.Context}
	c.Sizes = d.receiver.withheldSizes(input, c.Sizes)
	if c.Sizes != nil {
		c.Payload = nil
		c.Task.Input, c.Task.Context = nil, nil
		return true, nil
	}
	if d.receiver.isHub() {
		ref, done, err := d.uploadPart(ctx, d.receiver, h.TaskID, input)
		if done && ref != nil {
			c.Payload = ref
			c.Task.Input, c.Task.Context = nil, nil
		}
		return done, err
	}
	payload, gone, err := d.downloadPart(ctx, d.origin, api.LinkDownload{TaskID: h.TaskID}, *c.Payload)
	if gone { // the next comparison releases the carrier
		h.task = nil
		d.toCopy = d.toCopy[1:]
	}
	if payload != nil {
		c.Payload = nil
		c.Task.Input, c.Task.Context = payload.Input, payload.Context
	}
	return payload != nil, err
}

// resultInParts reports whether the result of a finished copy crosses in parts, or is withheld.
func (d *direction) resultInParts(c *api.LeasedCarrier) bool {
	size := len(c.Outcome.Result)
	return d.origin.exceedsLimit(size) || c.Outcome.Payload != nil || d.needsUpload(d.origin, c.CarrierID, size)
}

// moveResult moves one part for the first carrier of toReport, and returns true once it can be reported.
func (d *direction) moveResult(ctx context.Context) (bool, error) {
	id, outcome := d.toReport[0].CarrierID, d.toReport[0].Outcome
	result := api.LinkPayload{Result: outcome.Result}
	outcome.Sizes = d.origin.withheldSizes(result, outcome.Sizes)
	if outcome.Sizes != nil {
		outcome.Payload = nil
		outcome.Result = nil
		return true, nil
	}
	if d.origin.isHub() {
		ref, done, err := d.uploadPart(ctx, d.origin, id, result)
		if done && ref != nil {
			outcome.Payload = ref
			outcome.Result = nil
		}
		return done, err
	}
	payload, gone, err := d.downloadPart(ctx, d.receiver, api.LinkDownload{TaskID: id, Carrier: true}, *outcome.Payload)
	if gone { // the next comparison releases the carrier
		d.toReport = d.toReport[1:]
	}
	if payload != nil {
		outcome.Payload = nil
		outcome.Result = payload.Result
	}
	return payload != nil, err
}

// nextReports removes the next batch from toReport. It also moves one part of a large result, which delays no small one.
func (d *direction) nextReports(ctx context.Context) ([]api.LeasedCarrier, error) {
	var small, large []api.LeasedCarrier
	for _, c := range d.toReport {
		if d.resultInParts(&c) {
			large = append(large, c)
		} else {
			small = append(small, c)
		}
	}
	count := fitting(d.origin.sendLimit(), small, func(c api.LeasedCarrier) int { return c.Outcome.Size() })
	batch := small[:count:count]
	d.toReport = append(large, small[count:]...)
	if len(large) == 0 {
		return batch, nil
	}
	done, err := d.moveResult(ctx)
	if done {
		batch = append(batch, d.toReport[0])
		d.toReport = d.toReport[1:]
	}
	return batch, err
}
