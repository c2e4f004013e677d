package tasks

// A bulk operation changes more tasks than one request can, through lost responses and failovers, while the tasks keep
// running. No node stores its progress. It rests on these invariants:
//
//   - It selects no task that was created, retried or finished after its cutoff; see bulk_cutoff.go.
//   - Each change takes its task out of that selection. Any page, or the whole operation, can therefore be repeated.
//   - The ledger checks the cutoff of a finished task again, because a duplicate of a command can arrive late.
//
// Some tasks must follow others, on any shard: a dependent is retried after its dependency. The first pass over the
// selection defers such tasks. Further passes try them while that makes progress, and a last one reports the rest.

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// BulkInput requests one page of a bulk operation.
type BulkInput struct {
	api.TaskFilter
	Body api.BulkRequest
}

// BulkOp runs one page of a bulk operation.
var BulkOp = ops.Declare(Ops, "bulk_tasks", "POST /v1/task-bulk", "Cancel, retry, dismiss or purge one page of the tasks that a filter selects. Begin with a dry run, which counts them and returns the cutoff. Every request is safe to repeat. Purging needs the role admin.",
	ops.Submit, ops.ByHandler, (*Tasks).bulkPage)

// bulk is a bulk operation during one request.
type bulk struct {
	tasks      *Tasks
	verb       bulkVerb
	filter     api.TaskFilter
	cutoff     cutoff
	by, reason string
	wholeFleet bool // the fleet is being deleted, so none of its tasks needs another
}

// bulkItem is a selected task and its result.
type bulkItem struct {
	*api.Task
	id       ledger.TaskID
	commands []ledger.Command // the last one decides the result
	target   ledger.TaskID    // of the commands
	changed  bool             // by this request
	err      *api.Error
}

func (n *Tasks) bulkPage(ctx context.Context, in BulkInput) (out api.BulkResult, err error) {
	ctx = ops.As(ctx, in.Body.By)
	if err := n.checkBulk(ctx, &in); err != nil {
		return out, err
	}
	b := &bulk{tasks: n, verb: bulkVerbs[in.Body.Verb], filter: in.TaskFilter, by: api.CallerOf(ctx).Name, reason: spec.SanitizeText(in.Body.Reason)}
	if in.Body.Verb == api.BulkRetry && in.Retrying && n.canEndBackoffs() {
		b.verb = bulkEndBackoff
	} else if in.Body.Verb == api.BulkRetry && slices.Contains(in.States, "unknown") {
		b.verb = bulkRetryUnknown()
	}
	at := bulkPosition{DryRun: in.Body.DryRun}
	if err := n.openToken("bulk", in.Cursor, &at); err != nil || at.DryRun != in.Body.DryRun {
		return out, problem.BadCursor()
	}
	if b.cutoff, err = n.cutoffOf(ctx, &in); err != nil {
		return out, err
	}
	b.cutoff.resolveSearch(&b.filter)
	out, err = b.page(ctx, &at)
	if err != nil {
		return api.BulkResult{}, err
	}
	out.Cutoff = n.sealToken("cutoff", b.cutoff)
	if at.Pass != passesDone {
		out.NextCursor = n.sealToken("bulk", at)
	}
	return out, nil
}

// checkBulk validates and authorizes a request, and restricts its filter to the caller's fleet.
func (n *Tasks) checkBulk(ctx context.Context, in *BulkInput) error {
	conditions := in.TaskFilter
	conditions.Cursor = ""
	conditions.Limit = 0
	if err := cmp.Or(ops.ScopeFleet(ctx, &in.FleetID), checkConditions(&conditions)); err != nil {
		return err
	}
	caller := api.CallerOf(ctx)
	if e := spec.CheckBy(caller.Name); e != nil {
		return e
	}
	_, known := bulkVerbs[in.Body.Verb]
	switch {
	case !known:
		return problem.BadParameter.Errorf("verb %.40q is invalid; use cancel, retry, dismiss or purge", in.Body.Verb)
	case in.Last != 0, in.Newest, in.Partial:
		return problem.BadParameter.Errorf("a bulk operation covers every match; omit last, newest and partial")
	case reflect.ValueOf(conditions).IsZero() && !in.Body.All:
		return problem.BadParameter.Errorf("the filter is empty; add a condition, or set all to %s every task", in.Body.Verb)
	case in.Body.Verb == api.BulkDismiss:
		return n.RequireFormat(ctx, ledger.Format5, "dismissing a dead letter")
	case in.Body.Verb != api.BulkPurge:
		return nil
	}
	if err := ops.Permit(&caller, &EraseOp.Operation); err != nil {
		return err
	}
	return n.RequireFormat(ctx, ledger.Format5, "purging tasks")
}

// The passes of a bulk operation.
const (
	passFirst = iota
	passDeferred
	passLast
	passesDone
)

// bulkPosition is the content of a bulk operation's cursor.
type bulkPosition struct {
	DryRun   bool   `json:"n"`
	Pass     int    `json:"p,omitempty"`
	Cursor   string `json:"c,omitempty"` // of the task list
	Deferred bool   `json:"d,omitempty"` // this pass has left a task to the next
	Changed  bool   `json:"m,omitempty"` // this pass has changed a task

	Messages messagePosition `json:"u,omitzero"` // they precede the first pass
}

func (p *bulkPosition) advance(cursor string) {
	switch {
	case cursor != "":
		p.Cursor = cursor
	case !p.Deferred:
		p.Pass = passesDone
	case p.Pass == passFirst || p.Changed:
		*p = bulkPosition{Pass: passDeferred, Messages: p.Messages}
	default:
		*p = bulkPosition{Pass: passLast, Messages: p.Messages}
	}
}

// page runs the page at a position, and advances the position.
func (b *bulk) page(ctx context.Context, at *bulkPosition) (api.BulkResult, error) {
	out, err := b.messagePage(ctx, &at.Messages, at.DryRun)
	switch {
	case out.Matched > 0: // after an error, the next page repeats the rest
		return out, nil
	case err != nil || !at.Messages.Done:
		return out, err
	}
	return b.taskPage(ctx, at)
}

func (b *bulk) taskPage(ctx context.Context, at *bulkPosition) (out api.BulkResult, _ error) {
	items, next, err := b.list(ctx, at)
	if err != nil {
		return out, err
	}
	if at.DryRun {
		if b.verb.predict != nil {
			err = b.verb.predict(b, ctx, items)
		}
		at.advance(next)
		return preview(items), err
	}
	listed := len(items)
	items = slices.DeleteFunc(items, func(x *bulkItem) bool { return b.verb.defers(x.Task) == (at.Pass == passFirst) })
	if at.Pass == passFirst && len(items) < listed {
		at.Deferred = true
	}
	b.verb.apply(b, ctx, items)
	out, err = tally(items, at)
	if err == nil {
		at.advance(next)
	} else if out.Done == 0 { // otherwise the caller repeats the page without a pause, as under a rate quota
		return out, err
	}
	return out, nil
}

// tally counts the results of a page. If one is a temporary failure, it returns that too. It does not count a task that
// the repeated page or a later pass will select again.
func tally(items []*bulkItem, at *bulkPosition) (out api.BulkResult, temporary error) {
	for _, x := range items {
		if isTemporary(x.err) {
			temporary = x.err
		}
	}
	for _, x := range items {
		switch {
		case !x.changed && temporary != nil:
			continue
		case !x.changed && at.Pass == passDeferred:
			at.Deferred = true
			continue
		case x.err == nil:
			out.Done++
		}
		x.addTo(&out)
		at.Changed = at.Changed || x.changed
	}
	return out, temporary
}

func isTemporary(e *api.Error) bool {
	return e != nil && (e.Retry == api.RetryLater || e.Retry == api.RetrySameKey)
}

func (x *bulkItem) addTo(out *api.BulkResult) {
	out.Matched++
	if x.err != nil {
		out.Skip(api.BulkSkip{Code: x.err.Code, Count: 1, TaskIDs: []string{x.TaskID}, Detail: x.err.Detail, Hint: x.err.Hint})
		return
	}
	if x.CreatedByStep {
		out.Children++
	}
	if x.Dismissed {
		out.Dismissed++
	}
}

func preview(items []*bulkItem) (out api.BulkResult) {
	for _, x := range items {
		x.addTo(&out)
		if x.err != nil || len(out.Examples) == api.MaxBulkExamples {
			continue
		}
		x.Input, x.Context, x.Result, x.Snapshot, x.Checkpoint = nil, nil, nil, nil, nil
		x.OutputPatch = ""
		out.Examples = append(out.Examples, *x.Task)
	}
	return out
}

// list returns the selected tasks of one page of the task list, and the cursor of the next.
func (b *bulk) list(ctx context.Context, at *bulkPosition) (items []*bulkItem, next string, _ error) {
	f := b.filter
	f.Cursor = at.Cursor
	f.DeadLetters = f.DeadLetters || b.verb.deadLetters
	ordered := b.verb.newestFirst && !at.DryRun // the order costs a page from every shard
	f.Newest = ordered && b.tasks.FormatOf(spec.ControlShard) >= ledger.Format5
	f.Brief = f.Newest
	if f.Limit == 0 {
		f.Limit = api.MaxPage
	}
	if len(f.States) == 0 {
		f.States = b.verb.states
	}
	caller := api.CallerOf(ctx)
	var hidden []string
	if !b.wholeFleet {
		hidden = caller.Hidden()
	}
	page, err := b.tasks.list(ctx, f, hidden)
	if err != nil {
		return nil, "", err
	}
	for i := range page.Tasks {
		t := &page.Tasks[i]
		id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
		selected := slices.Contains(b.verb.states, t.State) && b.cutoff.covers(id, t) && b.verb.selects(b, t)
		if b.wholeFleet && !isOpenUndo(t) || selected && caller.Sees(t.FleetID) {
			items = append(items, &bulkItem{Task: t, id: id, target: id})
		}
	}
	if slices.Contains(b.verb.states, "unknown") {
		items, err = b.replaceUnknown(ctx, items)
	}
	return items, page.NextCursor, err
}

// commit sends the items' commands in one batch for each shard, and passes each item its last outcome.
func (b *bulk) commit(ctx context.Context, items []*bulkItem, decided func(*bulkItem, ledger.Outcome)) {
	var cmds []ledger.Command
	var owners []*bulkItem
	for _, x := range items {
		for _, c := range x.commands {
			cmds = append(cmds, c)
			owners = append(owners, x)
		}
	}
	b.tasks.Decide(ctx, cmds, func(i int) uint32 { return owners[i].target.Shard() }, func(i int, a route.CommandResult) {
		x := owners[i]
		if a.Err != nil {
			x.err = problem.From(a.Err)
		} else if x.err == nil && cmds[i] == x.commands[len(x.commands)-1] {
			decided(x, a.Outcome)
		}
	})
}

func (x *bulkItem) record(o ledger.Outcome) {
	x.changed = o.Code == ledger.OK && !o.Replayed
	if o.Code != ledger.OK {
		x.err = problem.Refused(o, x.target)
	}
}
