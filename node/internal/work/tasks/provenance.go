package tasks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// This file computes the [ledger.Provenance] of new tasks, and reads that of stored ones.

// CallerProvenance returns the provenance of a task that the caller submits directly.
func CallerProvenance(ctx context.Context) ledger.Provenance {
	c := api.CallerOf(ctx)
	return ledger.Provenance{Token: c.Token, Creators: c.Creators}
}

type provenanceKey struct{}

// WithProvenance returns a context whose tasks get p in place of [CallerProvenance].
func WithProvenance(ctx context.Context, p *ledger.Provenance) context.Context {
	return context.WithValue(ctx, provenanceKey{}, p)
}

// inheritance holds the values that a new task gets from its caller, creator and parent.
type inheritance struct {
	provenance []byte     // encoded
	priority   string     // of the parent, or else the creator; empty if there is none to inherit
	rejection  *api.Error // applies only to a new task, so that a repeated key is still replayed
}

func (n *Tasks) inheritanceFor(ctx context.Context, b *builder, s *api.TaskSpec, action bool) (inherited inheritance, _ *api.Error) {
	if n.FormatOf(spec.ControlShard) < ledger.Format4 {
		return inherited, nil
	}
	creator := s.CreatorTaskID
	if creator == "" && !b.child {
		creator = api.CreatorOf(ctx)
	}
	p := CallerProvenance(ctx)
	if roles := api.CallerOf(ctx).Roles; (b.child || action || creator != "") && slices.Equal(roles, []string{api.RoleAgent}) {
		p.Creators, p.Sponsors = nil, p.Creators
	}
	if given, ok := ctx.Value(provenanceKey{}).(*ledger.Provenance); ok {
		p = *given
		n.disownCreatorsDoubt(&p)
	}
	format5 := n.FormatOf(spec.ControlShard) >= ledger.Format5
	// The creator is first, so that its root pays whichever parent the holder names.
	for _, from := range [...]string{creator, s.ParentTaskID} {
		if from == "" {
			continue
		}
		id, err := ledger.ParseTaskID(from)
		if err != nil && from == s.ParentTaskID {
			continue // parseTask reports it
		}
		if err != nil {
			return inherited, problem.Invalid(fmt.Sprintf("creator_task_id or %s: %.80q is not a task ID", api.CreatorHeader, from))
		}
		priority, err := n.inherit(ctx, &p, id, cmp.Or(s.FleetID, api.DefaultFleet), b.child)
		if err != nil {
			return inherited, problem.From(err)
		}
		// An action is never queued. Before format 5, a leader may reject a repeated key whose priority differs.
		if !action && format5 {
			inherited.priority = cmp.Or(priority, inherited.priority)
		}
		if format5 && from == creator && slices.Contains(p.Ancestors, id) {
			p.CreatedIn = id
		}
	}
	if source, ok := ctx.Value(copySourceKey{}).(ledger.TaskID); ok {
		p.CreatedIn = source
		p.Original, _ = ctx.Value(originalKey{}).(string)
		p.CopyOf, _ = ctx.Value(copyOriginKey{}).(shard.CopyOrigin)
		n.disownCreatorsDoubt(&p)
	}
	if e := decideCustomer(ctx, &p, s.Customer, b.message); e != nil {
		return inherited, e
	}
	rejection, err := n.inheritFromPossibleCreators(ctx, &p, cmp.Or(s.FleetID, api.DefaultFleet))
	if err != nil {
		return inherited, problem.From(err)
	}
	inherited.rejection = rejection
	addParentClasses(ctx, &p)
	if p.TooLarge() {
		return inherited, problem.Invalid(fmt.Sprintf("more than %d people or data classes are behind the task", ledger.MaxRequesters)).WithHint("submit it without a parent")
	}
	inherited.provenance = p.Encode()
	return inherited, nil
}

// disownCreatorsDoubt keeps a restore from doubting a task for its CreatedIn, which has not caused it. For a schedule's
// run, that is the task that has created the schedule, and for a link's copy it may belong to the other cluster.
func (n *Tasks) disownCreatorsDoubt(p *ledger.Provenance) {
	p.ReachedMillis = 0
	if !p.CreatedIn.IsZero() && n.FormatOf(spec.ControlShard) >= ledger.Format8 {
		p.ReachedMillis = n.LedgerMillis()
	}
}

// ProvenanceIn returns the provenance that a task would get if the caller submitted it to a fleet now.
func (n *Tasks) ProvenanceIn(ctx context.Context, fleet string) (ledger.Provenance, *api.Error) {
	if api.CreatorOf(ctx) == "" {
		return CallerProvenance(ctx), nil
	}
	inherited, e := n.inheritanceFor(ctx, new(builder), &api.TaskSpec{FleetID: fleet}, false)
	return ledger.DecodeProvenance(inherited.provenance), e
}

// maxParentLinks limits the ancestors that are read for a task from before format 4. The last one counts as the root.
const maxParentLinks = 1 << 8

// AncestorsInFleet returns a task's ancestors from the nearest to the root. It omits those of other fleets, which
// must neither pay for the task nor see its costs. A fork that no holder has created is a root.
func (n *Tasks) AncestorsInFleet(ctx context.Context, t *api.Task) (list []ledger.TaskID, err error) {
	for top := originOfTask(t); len(list) < maxParentLinks && !top.independentFork(); {
		above := top.Ancestors
		if len(above) == 0 && top.parent != "" { // it predates format 4
			above = parseIDs([]string{top.parent})
		}
		if len(above) == 0 || slices.Contains(list, above[0]) {
			break
		}
		var aboveFork []ledger.TaskID
		for i, id := range slices.Backward(above) {
			if slices.Contains(above[:i], id) || slices.Contains(aboveFork, id) {
				continue
			}
			if top, err = n.recordedOrigin(ctx, id); err != nil {
				return nil, err
			}
			if top.fleet != "" && top.fleet != t.FleetID {
				top = origin{}
			} else if !slices.Contains(list, id) {
				list = append(list, id)
			}
			if top.independentFork() {
				aboveFork = append(aboveFork, top.Ancestors...)
			}
		}
	}
	if len(list) > control.MaxAncestors {
		list = slices.Delete(list, control.MaxAncestors-1, len(list)-1)
	}
	return list, nil
}

// inherit adds to p what a task passes on, and returns its priority if that is known. Without authentication, names
// count only along steps: one user has all roles.
func (n *Tasks) inherit(ctx context.Context, p *ledger.Provenance, from ledger.TaskID, fleet string, byStep bool) (priority string, _ error) {
	if !byStep { // the ledger or WithParentClasses supplies the latest classes otherwise
		if err := n.awaitClasses(ctx, from); err != nil {
			return "", err
		}
	}
	o, err := n.originOf(ctx, from)
	caller := api.CallerOf(ctx)
	if o.fleet != "" && o.fleet != fleet && !caller.Sees(o.fleet) { // it must not reveal that fleet's people
		return "", err
	}
	if !byStep && !caller.Proven() {
		o.by, o.Requesters = "", nil
	}
	involvesCustomer := o.Customer != "" || o.ForeignCustomer
	if err == nil && o.fleet != fleet && involvesCustomer {
		o.ForeignCustomer = true
		o.Customer, err = n.customerAbove(ctx, o.Ancestors, fleet)
	}
	p.Inherit(from, &o.Provenance, o.by, o.class)
	if !byStep && o.reachedMillis != 0 && n.FormatOf(spec.ControlShard) >= ledger.Format8 {
		ofCreator := cmp.Or(p.ReachedMillis, p.CreatedIn.Millis()) // if from is the parent; otherwise 0
		p.ReachedMillis = min(cmp.Or(ofCreator, o.reachedMillis), o.reachedMillis)
	}
	return o.priority, err
}

// origin is the provenance of a stored or deleted task. It is zero if the cluster knows nothing of the task.
type origin struct {
	ledger.Provenance
	fleet, by, class string
	priority, parent string        // empty after retention
	creator          string        // the task whose step or hook it is
	unknown          string        // an ancestor of which nothing is known
	forkedFrom       ledger.TaskID // zero after retention
	copied           bool          // it holds a copy of its parent's data
	hasPayloads      bool          // it is stored and not erased
	reachedMillis    int64         // see [task.Task].ReachedMillis; zero after retention
}

// independentFork reports whether the task is a fork without a creator, which would follow the original in Ancestors.
func (o *origin) independentFork() bool {
	i := slices.Index(o.Ancestors, o.forkedFrom)
	return i >= 0 && i == len(o.Ancestors)-1
}

// owner returns the task whose step, hook, fork or copy this one is, or zero.
func (o *origin) owner() ledger.TaskID {
	text := o.creator
	if o.copied {
		text = o.parent
	}
	id, _ := ledger.ParseTaskID(text) // zero if empty
	return cmp.Or(id, o.forkedFrom)
}

// originOf returns a task's origin. For a task from before format 4, it reads the ancestors.
func (n *Tasks) originOf(ctx context.Context, id ledger.TaskID) (origin, error) {
	o, err := n.recordedOrigin(ctx, id)
	creator, invalid := ledger.ParseTaskID(o.creator)
	if err != nil || invalid != nil || len(o.Ancestors) > 0 {
		return o, err
	}
	above, err := n.originOf(ctx, creator)
	o.Inherit(creator, &above.Provenance, above.by, above.class)
	if o.unknown = above.unknown; above.fleet == "" {
		o.unknown = o.creator
	}
	return o, err
}

// recordedOrigin reads a task or, after retention, the audit record of its creation.
func (n *Tasks) recordedOrigin(ctx context.Context, id ledger.TaskID) (origin, error) {
	if id.Shard() == spec.ControlShard || id.Shard() >= n.Shards() { // a task of another cluster
		return origin{}, nil
	}
	if m := n.TaskShard(id.Shard()); m != nil {
		if t, ok, err := m.Peek(id); ok && err == nil && t.Steps.Run.Key == "" { // a keyed run gains senders, and this replica may lag
			return originOfTask(new(n.renderTask(&t))), nil
		}
	}
	t, err := n.readTask(ctx, id)
	if !isNotFound(err) {
		return originOfTask(&t), err
	}
	r, err := n.audit.Submission(api.WithCaller(ctx, api.Caller{}), id.String())
	if r == nil {
		return origin{}, err
	}
	p := ledger.Provenance{Token: r.TokenID, Ancestors: parseIDs(r.AncestorTaskIDs), Requesters: r.Requesters, Tokens: r.RequesterTokenIDs,
		Creators: r.Creators, Sponsors: r.Sponsors, Classes: r.InheritedClasses, Customer: r.Customer, ForeignCustomer: r.ForeignCustomer}
	return origin{Provenance: p, fleet: r.FleetID, by: r.Actor, class: r.Classification, creator: r.ParentTaskID}, nil
}

func originOfTask(t *api.Task) origin {
	o := origin{fleet: t.FleetID, by: t.SubmittedBy, priority: t.Priority, parent: t.ParentTaskID, creator: t.AboutTaskID}
	o.copied = strings.HasPrefix(t.IdempotencyKey, api.CopyKeyPrefix)
	o.hasPayloads = !t.Erased
	if t.ForkedFrom != "" {
		o.forkedFrom, _ = ledger.ParseTaskID(t.ForkedFrom) // a node has rendered it
	}
	if t.CreatedByStep {
		o.creator = t.ParentTaskID
	}
	if p := t.Provenance; p != nil {
		o.class = p.DataClass
		if p.LostHistoryAt != nil {
			o.reachedMillis = p.LostHistoryAt.UnixMilli()
		}
		o.Provenance = ledger.Provenance{Token: p.TokenID, Ancestors: parseIDs(p.Ancestors), Requesters: p.Requesters, Tokens: p.TokenIDs,
			Creators: p.Creators, Sponsors: p.Sponsors, Classes: p.Classes, ForeignCustomer: p.ForeignCustomer}
	}
	o.Customer = t.Customer
	return o
}

func parseIDs(list []string) (ids []ledger.TaskID) {
	for _, text := range list {
		id, _ := ledger.ParseTaskID(text) // a node has rendered it
		ids = append(ids, id)
	}
	return ids
}

func renderProvenance(t *task.Task) *api.Provenance {
	class, authors := termsOf(t).Classification, t.Steps.Authors()
	if len(t.Spec.Provenance)+len(class)+len(authors) == 0 && t.ReachedMillis == 0 {
		return nil
	}
	p := ledger.DecodeProvenance(t.Spec.Provenance)
	out := &api.Provenance{DataClass: class, Classes: p.Classes, TokenID: p.Token, Requesters: p.Requesters, TokenIDs: p.Tokens,
		Creators: p.Creators, Sponsors: p.Sponsors, Authors: authors, ResultClass: p.ResultClass, Original: p.Original}
	out.ForeignCustomer = p.ForeignCustomer
	out.LostHistoryAt = spec.TimePtr(t.ReachedMillis)
	out.KeyScope, _ = shard.CutKeyScope(t.Spec.Key)
	for _, id := range p.Ancestors {
		out.Ancestors = append(out.Ancestors, id.String())
	}
	return out
}

// mayApprove returns an error if the caller, who signs as by, is one of the people behind a task, or is not among
// the approvers that the rules name.
func (n *Tasks) mayApprove(ctx context.Context, id ledger.TaskID, t *api.Task, by string) error {
	if ledger.SameActor(t.SubmittedBy, by) { // the ledger rejects that, and records it
		return nil
	}
	o, err := n.originOf(ctx, id)
	if err != nil {
		return err
	}
	approver := route.PrincipalOf(ctx)
	approver.Name = by
	e := problem.Refused(ledger.Outcome{Code: ledger.SelfApproval}, id)
	switch {
	case o.Includes(o.by, &approver, n.rules.Imposes(t.FleetID)):
		e.Detail = by + " cannot approve task " + t.TaskID + ", because " + by + " or the creator of that token is behind it"
		return e.WithHint("quorate task get --all lists those people; ask another approver, with a token from a cluster administrator or single sign-on")
	case o.unknown != "":
		e.Detail = "task " + t.TaskID + " cannot be approved, because the submitter of its parent " + o.unknown + " is no longer known"
		return e.WithHint("reject the task and submit it again")
	}
	return n.rules.CheckApprover(ctx, id, t.FleetID, by)
}
