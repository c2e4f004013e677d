package tasks

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// MaxSubmit is the maximum number of tasks in one submit call.
const MaxSubmit = 1024

// Submit creates tasks and returns one verdict per task, in order: accepted, replayed by
// idempotency key, or rejected. An accepted task is fsynced on a quorum unless it is best_effort and has no key.
func (n *Tasks) Submit(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
	return n.SubmitWithin(ctx, specs, nil)
}

// SubmitWithin is like Submit, but proposes each admitted task inside the command that envelope returns.
func (n *Tasks) SubmitWithin(ctx context.Context, specs []api.TaskSpec, envelope Envelope) ([]api.SubmitVerdict, error) {
	completed := n.Declarations.ApplyAll(specs)
	p := placement{tasks: n, given: specs, envelope: envelope, keyless: n.anyShard()}
	err := p.place(ctx, completed)
	return p.verdicts, err
}

// notePauses tells the submitter which accepted tasks cannot start, and so saves it a second request.
func (n *Tasks) notePauses(specs []api.TaskSpec, verdicts []api.SubmitVerdict) {
	if !n.rules.Fleets.HasPauses() {
		return
	}
	for i := range verdicts {
		s := &specs[i]
		p := n.rules.Fleets.PauseOf(&task.Brief{Fleet: cmp.Or(s.FleetID, api.DefaultFleet), Capability: s.Action + ":" + s.Target})
		if p != nil && verdicts[i].Error == nil {
			verdicts[i].Paused = p.Describe()
		}
	}
}

// ApplyDeclaration completes a task of a fleet with the options that its handler has declared. It is idempotent, and sets
// no key. Callers of [Tasks.SubmitChildren] call it first, because a child's default key depends on its guarantee.
func (n *Tasks) ApplyDeclaration(fleet string, s *api.TaskSpec) { n.Declarations.Apply(fleet, s) }

// submitRound validates, admits and commits completed tasks. Each goes to one shard.
func (n *Tasks) submitRound(ctx context.Context, specs []api.TaskSpec, keyless uint32, envelope Envelope) ([]api.SubmitVerdict, error) {
	b, err := n.newBuilder(ctx, len(specs), "tasks")
	if err != nil {
		return nil, err
	}
	b.keyless = keyless
	b.owners = n.ownersOf(ctx, specs)
	batch := &batchEncoder{builder: b}
	if len(specs) > 1 {
		batch.seals = make([]task.Sealed, len(specs))
	}
	return n.admit(ctx, admission{
		operation: "submit",
		size:      len(specs),
		fleet:     func(i int) string { return specs[i].FleetID },
		build:     func(i int) (ledger.Command, *task.Ruled, *api.Error) { return n.batchCommand(ctx, batch, specs, i) },
		verdict:   func(_ int, c ledger.Command, a route.CommandResult) api.SubmitVerdict { return submitVerdict(c, a) },
		commit: func(cmds []ledger.Command, verdicts []api.SubmitVerdict) {
			n.Decide(ctx, envelope.enclose(cmds), shardsOf(cmds), func(i int, a route.CommandResult) { verdicts[i] = submitVerdict(cmds[i], a) })
		},
	}), nil
}

// batchCommand returns the command for specs[i], from the batch's template if possible.
func (n *Tasks) batchCommand(ctx context.Context, b *batchEncoder, specs []api.TaskSpec, i int) (ledger.Command, *task.Ruled, *api.Error) {
	if c := n.fromTemplate(b, &specs[i], i); c != nil {
		return c, nil, nil
	}
	c, ruled, err := n.checkedCommand(ctx, &b.builder, &b.scratch, &specs[i], i, nil)
	if c != ledger.Command(&b.scratch) || len(specs) == 1 { // the router encodes a single task into a reused buffer
		return c, ruled, err
	}
	open := ruled != nil || err != nil || task.Compressible(c) // the router compresses only decoded commands
	b.template = taskTemplate{}
	if !open {
		b.template = n.newTemplate(specs[i:], &b.scratch)
	}
	return b.take(&b.scratch, open, specs[i+1:]), ruled, err
}

// batchEncoder encodes the commands of one submit call into a shared buffer.
type batchEncoder struct {
	builder
	scratch  task.Submit // reused for each plain task
	template taskTemplate
	seals    []task.Sealed // preallocated slots for the remaining tasks
	buf      []byte
}

// take returns a copy of c, so that the caller can reuse c. The copy is in encoded form, unless the looked
// argument says that the caller still needs to read its fields. The last argument lists the remaining tasks
// of the batch.
func (s *batchEncoder) take(c *task.Submit, looked bool, left []api.TaskSpec) ledger.Command {
	if looked {
		own := *c
		return &own
	}
	start := len(s.buf)
	s.seals[0], s.buf = c.Seal(s.buf)
	if start == 0 { // assume that the other tasks are about this size, apart from their inputs
		room := (min(len(s.buf)-len(c.Spec.Input), route.CommandGuess) + route.CommandSpare) * len(left)
		for i := range left {
			if n := len(left[i].Input); n < task.CompressedPayloadBytes {
				room += n
			}
		}
		s.buf = slices.Grow(s.buf, room)
	}
	sealed := &s.seals[0]
	s.seals = s.seals[1:]
	return sealed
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

// Envelope returns a command that contains the command that creates task i, and has its outcome.
type Envelope func(i int, task ledger.Command) ledger.Command

// enclose returns the commands to propose. A nil Envelope leaves them as they are.
func (e Envelope) enclose(cmds []ledger.Command) []ledger.Command {
	if e == nil {
		return cmds
	}
	outer := make([]ledger.Command, len(cmds))
	for i, c := range cmds {
		if c != nil {
			outer[i] = e(i, c)
		}
	}
	return outer
}

// CheckSpec returns an error if a task is malformed or its fleet is not declared. It evaluates no rule or
// quota, and changes nothing.
func (n *Tasks) CheckSpec(ctx context.Context, s api.TaskSpec) *api.Error {
	n.ApplyDeclaration(s.FleetID, &s)
	now := n.LedgerMillis()
	submitted := new(task.Spec)
	terms, _, e := n.parseTask(submitted, &s, "", now)
	if e != nil {
		return e
	}
	if e := spec.CheckNew(submitted, &terms, now); e != nil {
		return e
	}
	if submitted.Guarantee == ledger.ExactlyOnce && !terms.Verifiable() && !terms.Rollback.Declared() {
		return problem.Invalid("exactly_once needs verify or rollback")
	}
	return n.admissible(ctx, &task.Declare{Spec: *submitted, Terms: terms})
}
