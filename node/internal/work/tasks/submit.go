package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// MaxSubmit is the maximum number of tasks in one submit call.
const MaxSubmit = 1024

// Submit creates tasks and returns one verdict per task, in order: accepted, replayed by
// idempotency key, or rejected. An accepted task is fsynced on a quorum unless it is best_effort.
func (n *Tasks) Submit(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
	return n.SubmitWithin(ctx, specs, nil)
}

// SubmitWithin is like Submit, but proposes each admitted task inside the command that envelope returns.
func (n *Tasks) SubmitWithin(ctx context.Context, specs []api.TaskSpec, envelope Envelope) ([]api.SubmitVerdict, error) {
	by := api.CallerOf(ctx).Name
	if len(specs) > MaxSubmit {
		return nil, problem.BatchTooLarge.Errorf("the request has %d tasks; the limit is %d", len(specs), MaxSubmit)
	}
	if e := spec.CheckBy(by); e != nil {
		return nil, e
	}
	if trace := api.TraceparentOf(ctx); spec.IsTraceparent(trace) {
		specs = slices.Clone(specs)
		for i := range specs {
			if s := &specs[i]; s.Traceparent == "" {
				s.Traceparent, s.Tracestate = trace, api.TracestateOf(ctx)
			}
		}
	}
	verdicts := make([]api.SubmitVerdict, len(specs))
	cmds := make([]ledger.Command, len(specs))
	now := n.LedgerMillis()
	keyless, serial := n.anyShard(), n.Random()>>1 // ascending IDs keep a batch adjacent in storage
	var rulings rules.Rulings
	room := ledger.Submit{}
	batch := batchEncoder{seals: make([]ledger.Sealed, len(specs))}
	var like taskTemplate
	var format affinityFormat
	for i := range specs {
		if c := n.fromTemplate(&like, &specs[i], &batch, now, keyless, serial+uint64(i)); c != nil {
			cmds[i] = c
			continue
		}
		if verdicts[i].Error = n.requireAffinityFormat(ctx, &format, &specs[i]); verdicts[i].Error != nil {
			continue
		}
		c, ruled, err := n.submitCommand(&room, &specs[i], by, now, keyless, serial+uint64(i))
		if err == nil {
			err = n.admissible(ctx, c)
		}
		if c == ledger.Command(&room) {
			open := ruled != nil || err != nil || ledger.Compressible(c) // the router compresses only decoded commands
			if like = (taskTemplate{}); !open {
				like = n.newTemplate(specs[i:], &room)
			}
			c = batch.take(&room, open, specs[i+1:])
		}
		rulings.Add(i, c, ruled, err)
		if verdicts[i].Error = err; err == nil {
			cmds[i] = c
		}
	}
	view := viewOfTasks(specs, cmds, verdicts)
	defer n.finishBatch(ctx, n.applyQuotas(ctx, &rulings, view), view)
	n.rules.ReplayStored(ctx, &rulings, func(i int, c ledger.Command, a route.CommandResult) { verdicts[i], cmds[i] = submitVerdict(c, a), nil })
	n.rules.RecordRulings(ctx, rulings, func(i int, err *api.Error) { verdicts[i].Error, cmds[i] = err, nil })
	n.Decide(ctx, envelope.enclose(cmds), func(i int) uint32 { return spec.DeclaredID(cmds[i]).Shard() }, func(i int, a route.CommandResult) { verdicts[i] = submitVerdict(cmds[i], a) })
	n.recheckTasks(ctx, &rulings, cmds, verdicts)
	n.Counters.Submitted.Add(float64(len(specs)))
	return verdicts, nil
}

// batchEncoder encodes the commands of one submit call into a shared buffer.
type batchEncoder struct {
	seals []ledger.Sealed // preallocated slots for the remaining tasks
	buf   []byte
}

// take returns a copy of c, so that the caller can reuse c. The copy is in encoded form, unless the looked
// argument says that the caller still needs to read its fields. The last argument lists the remaining tasks
// of the batch.
func (s *batchEncoder) take(c *ledger.Submit, looked bool, left []api.TaskSpec) ledger.Command {
	if looked {
		own := *c
		return &own
	}
	start := len(s.buf)
	s.seals[0], s.buf = c.Seal(s.buf)
	if start == 0 { // assume that the other tasks are about this size, apart from their inputs
		room := (min(len(s.buf)-len(c.Spec.Input), route.CommandGuess) + route.CommandSpare) * len(left)
		for i := range left {
			if n := len(left[i].Input); n < ledger.CompressedPayloadBytes {
				room += n
			}
		}
		s.buf = slices.Grow(s.buf, room)
	}
	sealed := &s.seals[0]
	s.seals = s.seals[1:]
	return sealed
}

// anyShard picks a shard for tasks without an idempotency key. It is called once per request, so
// that a batch stays in one log entry.
func (n *Tasks) anyShard() uint32 {
	return 1 + uint32(n.nextShard.Add(1)%uint64(n.Shards-1))
}

func submitVerdict(c ledger.Command, a route.CommandResult) api.SubmitVerdict {
	if a.Err != nil {
		e := problem.From(a.Err)
		e.Task = spec.DeclaredID(c).String()
		return api.SubmitVerdict{Error: e}
	}
	o := a.Outcome
	switch o.Code {
	case ledger.OK:
		if o.ID.IsZero() { // a best_effort task is proposed without waiting for the commit
			return api.SubmitVerdict{TaskID: spec.DeclaredID(c).String(), State: ledger.StateSubmitted.String()}
		}
		return api.SubmitVerdict{TaskID: o.ID.String(), State: o.State.String(), Replayed: o.Replayed}
	case ledger.KeyReused:
		e := problem.KeyReused(spec.DeclaredSpec(c).Key, o.ID)
		return api.SubmitVerdict{TaskID: o.ID.String(), Error: e}
	}
	return api.SubmitVerdict{Error: problem.Refused(o, spec.DeclaredID(c))}
}

// submitCommand validates a task and converts it to a command, reusing c for a plain task. It returns the
// command even if name validation or a rule rejects the task, because the idempotency key may match a stored
// task.
func (n *Tasks) submitCommand(c *ledger.Submit, s *api.TaskSpec, by string, now int64, keyless uint32, serial uint64) (ledger.Command, *ledger.Ruled, *api.Error) {
	return n.taskCommand(c, s, by, now, keyless, serial, origin{})
}

// origin describes the parent of a task that a step creates.
type origin struct{ child, salted bool }

// taskCommand implements submitCommand. The digest of a child omits its parent and session, so that several
// parents can find it by its key.
func (n *Tasks) taskCommand(c *ledger.Submit, s *api.TaskSpec, by string, now int64, keyless uint32, serial uint64, from origin) (ledger.Command, *ledger.Ruled, *api.Error) {
	task := &c.Spec
	if err := n.ParseSpecInto(task, s, now); err != nil {
		return nil, nil, err
	}
	shard := n.ShardOf(task, keyless)
	task.SubmittedBy = by
	terms, has, err := n.ParseTerms(s, task)
	if err != nil {
		return nil, nil, err
	}
	if terms.Gate, err = n.quality.ParseTaskGate(s.Gate, s.Target); err != nil {
		return nil, nil, err
	}
	hashed := task
	if from.child && task.Key != "" {
		hashed = new(*task)
		hashed.Parent, hashed.Session = ledger.TaskID{}, ""
	}
	hash := ledger.DeclareHash(hashed, &terms) // hash the request before rules modify it
	if err = n.addClusterGates(&terms, task); err != nil {
		return nil, nil, err
	}
	id := ledger.NewTaskID(shard, now, serial)
	if from.salted {
		terms.Salt = rules.NewSalt()
	}
	var ruled *ledger.Ruled
	if err = spec.CheckNew(task, &terms, now); err == nil {
		ruled, err = n.rules.Rule(id, hash, task, &terms, "")
	}
	task.Context = spec.Traced(task.Context, s.Traceparent, s.Tracestate) // added after hashing, so that the trace does not affect the digest
	if has || from.salted || len(terms.Gate) > 0 || terms.Classification != "" || terms.Approvers > 0 || task.Guarantee == ledger.ExactlyOnce {
		return &ledger.Declare{ID: id, RequestHash: hash, Spec: *task, Terms: terms}, ruled, err
	}
	c.ID, c.RequestHash = id, hash
	return c, ruled, err
}
