package durable

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// maxBatchBytes bounds the payloads in one request of SubmitMany, unless it has only one task.
const maxBatchBytes = 4 << 20

// Submit returns once a quorum has stored the task. After an error that wraps [client.ErrNoAnswer], or an [api.Error]
// with [api.RetrySameKey], the task may exist: submit again with the same [Key].
//
// In a handler, a submission is not repeated once a later step has started. A replay with the same input then gets the
// same handle. This also holds for SubmitMany and [Handle.Signal], but not in an [Effect]. If retention has deleted the
// task's result by then, the handle's first request submits it again.
//
// After a failed attempt, a task that has failed or was cancelled is submitted again, unless the handler has seen that and
// gone on to another step.
func (d *Declared[In, Out]) Submit(ctx context.Context, in In, options ...Option) (*Handle[Out], error) {
	spec, err := d.taskSpec(ctx, in, options)
	if err != nil {
		return nil, err
	}
	log := requestLogOf(ctx)
	match := log.matchSubmission(ctx, &spec)
	if err := match.check(ctx, d.app); err != nil {
		return nil, err
	}
	if match.id != "" {
		return d.replayedHandle(match.id, spec), nil
	}
	id, err := d.submit(ctx, spec)
	if err != nil {
		return nil, err
	}
	log.note(match.key, id)
	return d.handle(id), nil
}

func (d *Declared[In, Out]) submit(ctx context.Context, spec api.TaskSpec) (id string, err error) {
	if err := d.putLimit(d.app.traced(ctx), spec.FleetID); err != nil {
		return "", err
	}
	v, err := d.app.clientFor(ctx).Submit(d.app.traced(ctx), spec)
	if err != nil {
		return "", err
	}
	return v.TaskID, nil
}

func (d *Declared[In, Out]) taskSpec(ctx context.Context, in In, options []Option) (api.TaskSpec, error) {
	s, err := d.settings(in, forSubmit, options)
	if err == nil && d.app.strict {
		err = checkPayload("input", in)
	}
	s.spec.FleetID = cmp.Or(s.spec.FleetID, d.fleet(ctx))
	if a := Current(ctx); a != nil && a.lease.StepProtocol >= 2 {
		s.spec.CreatorTaskID = a.ID
	}
	return s.spec, err
}

// Submission is the outcome of one input of [Declared.SubmitMany]. Exactly one of Handle and Err is set.
type Submission[Out any] struct {
	Handle *Handle[Out]
	Err    error
	// Key is the given or generated idempotency key. After a timeout or an outage the task may exist despite Err,
	// so submit it again with this key. It is empty if the input or an option is invalid, or if a handler's earlier run
	// has submitted the task.
	Key string
}

// SubmitMany submits one task per input, in as few requests as the cluster's limits allow, and returns their outcomes
// in order. It is not atomic: a rejected input does not affect the others. If a whole request fails, its inputs and
// all later ones get that error.
//
// The options apply to every task. Give each its own key with [KeyBy], so that the whole call is safe to repeat.
func (d *Declared[In, Out]) SubmitMany(ctx context.Context, inputs []In, options ...Option) []Submission[Out] {
	out := make([]Submission[Out], len(inputs))
	batch := submitBatch[In, Out]{declared: d}
	log, matches := requestLogOf(ctx), make([]submissionMatch, len(inputs))
	replayed := map[int]*api.TaskSpec{}
	var shared settings
	if shared.set(forSubmit, options) == nil && shared.spec.IdempotencyKey != "" {
		batch.err = errors.New("durable: a key identifies one task; pass KeyBy to SubmitMany instead of Key")
	}
	for i, in := range inputs {
		spec, err := d.taskSpec(ctx, in, options)
		if err != nil {
			out[i].Err = err
			continue
		}
		matches[i] = log.matchSubmission(ctx, &spec)
		if matches[i].id == "" {
			batch.add(ctx, spec, &out[i])
		} else {
			replayed[i] = new(spec)
		}
	}
	for i, err := range checkMatches(ctx, d.app, matches) {
		switch spec := replayed[i]; {
		case spec == nil:
		case err != nil:
			out[i].Err = err
		case matches[i].id == "":
			batch.add(ctx, *spec, &out[i])
		default:
			out[i].Handle = d.replayedHandle(matches[i].id, *spec)
		}
	}
	batch.flush(ctx)
	for i, s := range out {
		if s.Handle != nil {
			log.note(matches[i].key, s.Handle.ID)
		}
	}
	return out
}

// submitBatch collects the tasks of the next request.
type submitBatch[In, Out any] struct {
	declared *Declared[In, Out]
	specs    []api.TaskSpec
	outcomes []*Submission[Out] // one per spec
	bytes    int
	err      error // once it is set, nothing more is sent
}

func (b *submitBatch[In, Out]) add(ctx context.Context, spec api.TaskSpec, outcome *Submission[Out]) {
	if b.err == nil {
		b.err = b.declared.putLimit(b.declared.app.traced(ctx), spec.FleetID)
	}
	size := len(spec.Input) + len(spec.Context)
	if len(b.specs) == api.MaxBatch || b.bytes+size > maxBatchBytes {
		b.flush(ctx)
	}
	b.specs = append(b.specs, spec)
	b.outcomes = append(b.outcomes, outcome)
	b.bytes += size
}

func (b *submitBatch[In, Out]) flush(ctx context.Context) {
	if len(b.specs) > 0 {
		b.send(ctx, b.specs, b.outcomes)
	}
	b.specs = b.specs[:0]
	b.outcomes = b.outcomes[:0]
	b.bytes = 0
}

// send halves a request that is rejected for its content, since a node or a proxy may have a lower size limit.
func (b *submitBatch[In, Out]) send(ctx context.Context, specs []api.TaskSpec, outcomes []*Submission[Out]) {
	var verdicts []api.SubmitVerdict
	app := b.declared.app
	err := b.err
	if err == nil {
		verdicts, err = app.clientFor(ctx).SubmitBatch(app.traced(ctx), specs)
	}
	if !rejectsContent(err) {
		b.err = err
	} else if half := len(specs) / 2; half > 0 {
		b.send(ctx, specs[:half], outcomes[:half])
		b.send(ctx, specs[half:], outcomes[half:])
		return
	}
	for i, outcome := range outcomes {
		outcome.Key = specs[i].IdempotencyKey
		if outcome.Key == "" { // the task was never sent
			outcome.Key = "auto-" + rand.Text()
		}
		switch {
		case err != nil:
			outcome.Err = err
		case verdicts[i].Error != nil:
			outcome.Err = verdicts[i].Error
		default:
			outcome.Handle = b.declared.handle(verdicts[i].TaskID)
		}
	}
}

func rejectsContent(err error) bool {
	e := rejection(err)
	return e != nil && slices.Contains([]int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity}, e.Status)
}
