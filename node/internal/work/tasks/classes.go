package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A task that receives data takes on its sensitive classes; see [task.DataClasses]. The ledger applies that rule to
// children and states. This file applies it to the data that a node hands over: the reads of a holder, which names its
// task as the request's creator, and signals. The classes are committed first, so a request fails if they cannot be.

// DataClassesOf returns the classes of a rendered task.
func DataClassesOf(t *api.Task) task.DataClasses {
	if p := t.Provenance; p != nil {
		return task.DataClasses{Own: p.DataClass, Inherited: p.Classes, Result: p.ResultClass}
	}
	return task.DataClasses{}
}

// TracksReader reports whether a request's reads pass their classes to a task.
func (n *Tasks) TracksReader(ctx context.Context) bool {
	return api.CreatorOf(ctx) != "" && n.FormatOf(spec.ControlShard) >= ledger.Format6
}

// NoteRead gives sensitive classes to the task for which the caller reads, if there is one.
func (n *Tasks) NoteRead(ctx context.Context, classes []string) error {
	if len(classes) == 0 || !n.TracksReader(ctx) {
		return nil
	}
	id, err := n.TaskID(api.CreatorOf(ctx))
	if err != nil && problem.From(err).Retry == api.RetryNo {
		return nil // a task of another cluster
	}
	if err != nil {
		return err
	}
	reader, err := n.recordedOrigin(ctx, id)
	if err == nil && reader.fleet == "" {
		return nil
	}
	has := task.DataClasses{Own: reader.class, Inherited: reader.Classes}
	if err != nil || len(has.Lacks(classes)) == 0 || !n.mayReadFor(ctx, reader.fleet) {
		return err
	}
	return n.giveClasses(ctx, id, classes)
}

// NoteResponse gives a task the sensitive class of a proxied response. The caller has checked who holds the task.
func (n *Tasks) NoteResponse(ctx context.Context, receiver, class string) error {
	id, err := n.TaskID(receiver)
	if err != nil {
		return err
	}
	o, err := n.recordedOrigin(ctx, id)
	if err != nil || o.class == class || slices.Contains(o.Classes, class) {
		return err
	}
	return n.giveClasses(ctx, id, []string{class})
}

// mayReadFor reports whether the caller may restrict a fleet's tasks, as it could by holding or signalling them.
func (n *Tasks) mayReadFor(ctx context.Context, fleet string) bool {
	c := api.CallerOf(ctx)
	acts := ops.Unrestricted(&c) || ops.HasScope(&c, ops.Work) || ops.HasScope(&c, ops.Submit)
	return acts && n.seesOrServes(&c, fleet)
}

// NoteOutcomeRead is NoteRead for the results and errors of tasks.
func (n *Tasks) NoteOutcomeRead(ctx context.Context, read ...api.Task) error {
	if !n.TracksReader(ctx) {
		return nil
	}
	return n.NoteRead(ctx, OutcomeClasses(read))
}

// OutcomeClasses returns the sensitive classes of the results and errors of tasks.
func OutcomeClasses(read []api.Task) (classes []string) {
	for i := range read {
		t := &read[i]
		state, _ := ledger.ParseState(t.State) // a node has rendered it
		classes = append(classes, DataClassesOf(t).OfOutcome(state, t.Result, t.LastError)...)
	}
	slices.Sort(classes)
	return slices.Compact(classes)
}

// NoteContentRead is NoteRead for the steps, log, stream or a file of a task.
func (n *Tasks) NoteContentRead(ctx context.Context, id ledger.TaskID) error {
	if !n.TracksReader(ctx) || api.CreatorOf(ctx) == id.String() {
		return nil
	}
	classes, err := n.sensitiveClassesOf(ctx, id)
	if err != nil {
		return err
	}
	return n.NoteRead(ctx, classes)
}

// NoteMessage gives a task the sensitive classes of the task for which the caller sends it a value.
func (n *Tasks) NoteMessage(ctx context.Context, to ledger.TaskID, value []byte) error {
	if !n.TracksReader(ctx) || task.IsNull(value) {
		return nil
	}
	sender, invalid := ledger.ParseTaskID(api.CreatorOf(ctx))
	if invalid != nil {
		return nil
	}
	return n.PassClasses(ctx, sender, to)
}

// PassClasses gives one task the sensitive classes of another.
func (n *Tasks) PassClasses(ctx context.Context, from, to ledger.TaskID) error {
	if from == to || n.FormatOf(spec.ControlShard) < ledger.Format6 {
		return nil
	}
	classes, err := n.sensitiveClassesOf(ctx, from)
	if err != nil || len(classes) == 0 {
		return err
	}
	return n.giveClasses(ctx, to, classes)
}

// sensitiveClassesOf returns the current classes of a task, or none if the caller neither sees nor serves its fleet.
func (n *Tasks) sensitiveClassesOf(ctx context.Context, id ledger.TaskID) ([]string, error) {
	if err := n.awaitClasses(ctx, id); err != nil {
		return nil, err
	}
	o, err := n.recordedOrigin(ctx, id)
	c := api.CallerOf(ctx)
	if err != nil || !n.seesOrServes(&c, o.fleet) {
		return nil, err
	}
	return task.DataClasses{Own: o.class, Inherited: o.Classes}.Sensitive(), nil
}

// giveClasses ignores a task that has finished or does not exist, because it receives nothing.
func (n *Tasks) giveClasses(ctx context.Context, id ledger.TaskID, classes []string) error {
	a := n.Do(ctx, id.Shard(), []ledger.Command{&task.TakeClasses{ID: id, Classes: classes, Salt: rules.NewSalt()}})[0]
	switch code := a.Outcome.Code; {
	case a.Err != nil:
		return problem.From(a.Err)
	case code == ledger.OK, code == ledger.NotFound, code == ledger.TaskFinished:
		return nil
	}
	return problem.Refused(a.Outcome, id)
}

// awaitClasses waits until the local replica, if there is one, has the classes that a task has gained.
func (n *Tasks) awaitClasses(ctx context.Context, id ledger.TaskID) error {
	if isPreview(ctx) || id.Shard() == spec.ControlShard || id.Shard() >= n.Shards() || n.FormatOf(spec.ControlShard) < ledger.Format6 {
		return nil
	}
	m := n.TaskShard(id.Shard())
	if m == nil {
		return nil
	}
	if t, ok, _ := m.Peek(id); !ok || t.State == ledger.StateCompleted { // recordedOrigin asks the leader for a missing task
		return nil
	}
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	return n.WaitCaughtUp(ctx, id.Shard())
}

type parentClassesKey struct{}

// WithParentClasses returns a context for the children of a task whose current sensitive classes are known. It saves
// waiting for the local replica.
func WithParentClasses(ctx context.Context, classes []string) context.Context {
	if len(classes) == 0 {
		return ctx
	}
	return context.WithValue(ctx, parentClassesKey{}, classes)
}

// addParentClasses adds the classes of [WithParentClasses] that p lacks.
func addParentClasses(ctx context.Context, p *ledger.Provenance) {
	classes, _ := ctx.Value(parentClassesKey{}).([]string)
	for _, class := range classes {
		if !slices.Contains(p.Classes, class) {
			p.Classes = append(slices.Clip(p.Classes), class)
		}
	}
}

// declareResultClass stores the class that the handler of a new task has declared for its results.
func (n *Tasks) declareResultClass(task *task.Spec) {
	class := n.Declarations.ResultClass(task.Fleet, task.Action, task.Target)
	if class == "" {
		return
	}
	p := ledger.DecodeProvenance(task.Provenance)
	p.ResultClass = class
	task.Provenance = p.Encode()
}
