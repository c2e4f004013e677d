package sites

// A link says how many bytes of payloads its line carries in about a second. A larger payload is replaced by a reference,
// and the link reads it in parts. Each part comes from the ledger, so a download has no state here.

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/linkwire"
	"github.com/quorate/quorate/node/internal/problem"
)

// limitResponse applies a request's max_kib.
func (e *end) limitResponse(kib int) error {
	if limit := api.LinkBatchBytes >> 10; kib < 0 || kib > limit {
		return problem.InvalidSite.Errorf("max_kib is %d; it must be between 0 and %d", kib, limit)
	}
	e.partBytes = kib << 10
	return nil
}

// responseBytes returns the limit on the payloads of a response that has several.
func (e *end) responseBytes() int { return cmp.Or(e.partBytes, api.LinkBatchBytes) }

// referenceTo returns the reference that replaces a payload in a response, or nil if it is sent whole.
func (e *end) referenceTo(p api.LinkPayload) *api.LinkPayloadRef {
	if e.partBytes == 0 || len(p.Input)+len(p.Context)+len(p.Result) <= e.partBytes {
		return nil
	}
	return new(api.LinkPayloadRefOf(linkwire.Encode(p)))
}

// fitCopies removes the copies that do not fit in a response. The first one always stays.
func (e *end) fitCopies(results []api.LinkResult) {
	var size, copies int
	for _, r := range results {
		if r.Task == nil || r.Task.Copy == nil {
			continue
		}
		c := r.Task.Copy
		size += c.Size()
		copies++
		if size > e.responseBytes() && copies > 1 {
			r.Task.Copy = nil
			continue
		}
		input := api.LinkPayload{Input: c.Task.Input, Context: c.Task.Context}
		c.Payload = e.referenceTo(input)
		if c.Payload != nil {
			c.Sizes = linkwire.SizesOf(input)
			c.Task.Input, c.Task.Context = nil, nil
		}
	}
}

// fitOutcome replaces a large result by its reference. o may be nil.
func (e *end) fitOutcome(o *api.CopyOutcome) {
	if o == nil {
		return
	}
	result := api.LinkPayload{Result: o.Result}
	o.Payload = e.referenceTo(result)
	if o.Payload != nil {
		o.Sizes = linkwire.SizesOf(result)
		o.Result = nil
	}
}

func (e *end) download(ctx context.Context, q *api.LinkDownload) api.LinkResult {
	read := e.inputOf
	if q.Carrier {
		read = e.resultOf
	}
	p, err := read(ctx, q.TaskID)
	if err != nil {
		return failure(err)
	}
	text := linkwire.Part(linkwire.Encode(p), q.Offset, e.responseBytes())
	if text == "" {
		return failure(problem.InvalidSite.Errorf("the payload of task %s has no offset %d; read the task again", q.TaskID, q.Offset))
	}
	return api.LinkResult{Text: text}
}

// inputOf returns the payload of a held task's copy.
func (e *end) inputOf(ctx context.Context, id string) (p api.LinkPayload, _ error) {
	t, err := e.read(ctx, id)
	if err != nil {
		return p, err
	}
	c := e.describe(t).Copy
	if c == nil {
		return p, problem.NoTask(id)
	}
	return api.LinkPayload{Input: c.Task.Input, Context: c.Task.Context}, nil
}

// resultOf returns the payload of a carrier's outcome.
func (e *end) resultOf(ctx context.Context, id string) (p api.LinkPayload, _ error) {
	t, err := e.tasks.Task(ctx, id, 0)
	if err != nil {
		return p, err
	}
	if t.FleetID != e.fleet || t.Action+":"+t.Target != carrierCapability(e.site) {
		return p, problem.NoTask(id)
	}
	var in carrierInput
	if json.Unmarshal(t.Input, &in) == nil && in.Follows {
		copied, err := e.followedCopy(ctx, &in.CarrierInput)
		return api.LinkPayload{Result: copied.Result}, err
	}
	p.Result, err = e.steps.ValueOf(ctx, id, copyStep)
	return p, err
}
