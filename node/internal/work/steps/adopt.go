package steps

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// New code or a retry can ask for an effect that its task tree has already performed, under another name or from
// another task. Two calls of one run may also be identical on purpose. The difference is whether the run still
// reaches the earlier call. Invariants, since format 4:
//
//   - A new effect adopts an effect with the same request from the pool of its task or of an ancestor; see unreached.go.
//     A new child adopts an unreached child of its own task that is still running; see reusable.
//   - A candidate has at most one live call. The claim on it is a compare-and-swap in the shard of the pool's owner.
//   - A call that may be an earlier effect with a changed input stops the task.
//   - An effect's default key is its place in the tree unless a candidate has that key, so a restored task derives
//     the key that the lost history has used.
//
// A tree that was never retried or changed has no pool, and costs one read per ancestor.

// maxAncestors limits the search for pools, because a chain of detached children has no end.
const maxAncestors = 32

const twiceHint = "if the effect must happen twice, run both calls again with `quorate task retry %s --from-step %q`"

// adoption matches the children of one request with the candidates.
type adoption struct {
	*Service
	by      task.Claim
	self    *readResponse
	pools   []*pool       // nearest first
	forked  ledger.TaskID // the task or ancestor that is a fork or has one
	request []byte        // the digest of the call that created the task; read when needed

	rootMillis int64            // when the topmost known ancestor, or its original, was created
	generation map[*pool]uint32 // the caller's; see candidate
}

// newAdoption reads the task's own pool and, for effects and keyed children, those of its ancestors.
func (s *Service) newAdoption(ctx context.Context, by task.Claim, self *readResponse, ancestors bool) (*adoption, error) {
	a := &adoption{Service: s, by: by, self: self, generation: map[*pool]uint32{}}
	var generation uint32
	id, below, at := by.ID, ledger.TaskID{}, *self
	for range maxAncestors {
		a.rootMillis = id.Millis()
		for _, relative := range at.Relatives {
			a.forked, a.rootMillis = id, min(a.rootMillis, relative.Millis())
		}
		if at.Rewrites > 0 {
			if err := a.addPool(ctx, id, &at, below, generation); err != nil {
				return nil, err
			}
		}
		if !ancestors || at.Parent.IsZero() {
			break
		}
		var err error
		generation += at.Continuations
		id, below = at.Parent, id
		if at, err = s.summaryOf(ctx, id); isGone(err) {
			break
		} else if err != nil {
			return nil, err
		}
	}
	return a, nil
}

// addPool adds the pool of a task, unless its child below, which leads to the caller, is itself unreached.
func (a *adoption) addPool(ctx context.Context, id ledger.TaskID, summary *readResponse, below ledger.TaskID, generation uint32) error {
	p, err := a.poolOf(ctx, id, summary)
	if err != nil {
		return err
	}
	if rewound, listed := p.rewound[below]; listed {
		live, _, err := a.taken(ctx, p, below, "")
		if err != nil || !live && (rewound || p.detached[below] || summary.Finished) {
			return err
		}
		if !live { // the child that replaces it may be about to create the same effect
			return problem.StepUnreached.Errorf("the handler of task %s has not reached its child %s since its code changed", id, below)
		}
	}
	a.pools, a.generation[p] = append(a.pools, p), generation
	return nil
}

// taken reports whether a live call other than the caller's step name has a candidate. It also returns the stored claim.
func (a *adoption) taken(ctx context.Context, p *pool, id ledger.TaskID, name string) (bool, []byte, error) {
	c, stored, err := a.claimOn(ctx, p, id)
	own := c.Task == a.by.ID
	switch branch, unreached := p.branchOf[c.Task]; {
	case err != nil || stored == nil:
		return false, nil, err
	case own && c.Continuations != a.self.Continuations:
		return true, stored, nil
	case own && c.Name == name:
		return false, stored, nil
	case own && c.Epoch == a.by.Epoch && c.Rewrites == a.self.Rewrites: // its step may not be saved yet
		return true, stored, nil
	case !own && unreached && branch != id:
		live, _, err := a.taken(ctx, p, branch, "")
		return live, stored, err
	case !own && c.Task != p.owner:
		return true, stored, nil
	}
	r, err := a.read(ctx, readRequest{ID: c.Task, Names: []string{c.Name}, Children: true, NoValues: true})
	saved := slices.ContainsFunc(r.Children, func(x childRow) bool { return !x.Unreached && (x.ID == id || x.ID.IsZero()) })
	return saved || !own && c.Rewrites == r.Rewrites, stored, err
}

// available is the opposite of taken, and also considers the candidate's branch.
func (a *adoption) available(ctx context.Context, p *pool, c *candidate, name string) (bool, []byte, error) {
	if c.branch != c.ID {
		if live, _, err := a.taken(ctx, p, c.branch, ""); live || err != nil {
			return false, nil, err
		}
	}
	live, stored, err := a.taken(ctx, p, c.ID, name)
	return !live && err == nil, stored, err
}

// take claims a candidate for a step, if it is available.
func (a *adoption) take(ctx context.Context, p *pool, c *candidate, name string) (bool, error) {
	free, stored, err := a.available(ctx, p, c, name)
	if !free {
		return false, err
	}
	mine := claim{Name: name, Epoch: a.by.Epoch, Continuations: a.self.Continuations, Rewrites: a.self.Rewrites}
	if p.owner != a.by.ID {
		mine.Task = a.by.ID
	}
	encoded, _ := json.Marshal(mine)
	o, err := a.commit(ctx, p.owner, &task.ClaimChild{ID: p.owner, Child: c.ID, Was: stored, Claim: encoded})
	if o.Code == ledger.InProgress { // the winner may be a repetition of this request
		return a.take(ctx, p, c, name)
	}
	return err == nil, err
}

// adopt gives n an existing child, and reports whether there was one. old is the unreached step of that name, or nil.
func (a *adoption) adopt(ctx context.Context, n *task.NewStep, old *childRow, t *api.TaskSpec) (bool, error) {
	keyed := t.IdempotencyKey != ""
	for k, p := range a.pools {
		list := p.matching(n.Request, t)
		first := max(0, slices.IndexFunc(list, func(c *candidate) bool { // usually available, which saves reading the others
			return c.Name == n.Name && bytes.Equal(c.parentPath, a.self.Path)
		}))
		for _, c := range slices.Concat(list[first:], list[:first]) {
			if c.generation != a.generation[p] || findPool(a.pools[:k], c.ID) != nil {
				continue
			}
			took, err := a.reusable(ctx, p, c, n.Name, keyed)
			if took {
				took, err = a.take(ctx, p, c, n.Name)
			}
			if err != nil {
				return false, err
			}
			if took {
				return true, a.attach(ctx, p, c, n, old)
			}
		}
	}
	return false, nil
}

// reusable reports whether a call with the request of a candidate means that task, and not a new run of it.
// A handler repeats a finished child, or a failed effect, by calling it under a new name.
func (a *adoption) reusable(ctx context.Context, p *pool, c *candidate, name string, keyed bool) (bool, error) {
	rewound, sameName := p.rewound[c.branch], familyOf(a.by.ID, name) == c.family()
	undone, err := a.undone(ctx, c.ID)
	switch {
	case err != nil, (undone || c.Undone) && c.Effect:
		return false, err
	case rewound && !c.Effect && (undone || p.resume[c.ID] && !keyed):
		return a.continues(ctx, p, c)
	case keyed, c.Effect && (c.Done || rewound), sameName && !rewound:
		return true, nil
	case !c.Effect && p.owner != a.by.ID:
		return false, nil
	}
	t, err := a.summaryOf(ctx, c.ID)
	switch {
	case isGone(err):
		return c.Effect, nil
	case err != nil:
		return false, err
	case c.Effect:
		return t.State != "failed", nil
	}
	// A second run beside a child that goes on would race it to its effects. A rewind cancels only the task's own,
	// attached children.
	return !t.Finished && (!rewound || c.Detached || t.Parent != a.by.ID), nil
}

// continues reports whether a rewound child that is no effect goes on with its steps, instead of being replaced by a new task.
func (a *adoption) continues(ctx context.Context, p *pool, c *candidate) (bool, error) {
	if p.owner != a.by.ID || !p.resume[c.ID] || p.restart[c.ID] {
		return false, nil
	}
	t, err := a.summaryOf(ctx, c.ID)
	if isGone(err) {
		return false, nil
	}
	stopping := c.Open && !t.Finished // its cancellation is under way
	return t.Parent == a.by.ID && !t.Undone && !stopping, err
}

// findPool returns the first pool that contains a task, or nil.
func findPool(pools []*pool, id ledger.TaskID) *pool {
	for _, p := range pools {
		if _, ok := p.branchOf[id]; ok {
			return p
		}
	}
	return nil
}

// attach completes a step that has taken a candidate.
func (a *adoption) attach(ctx context.Context, p *pool, c *candidate, n *task.NewStep, old *childRow) error {
	n.Child, n.Effect = c.ID, c.Effect
	for _, effect := range p.below[c.ID] {
		other, stored, err := a.claimOn(ctx, p, effect.ID)
		if err != nil {
			return err
		}
		if effect.ID != c.ID && stored != nil && p.branchOf[other.Task] != c.ID {
			return problem.StepDiffers.Errorf("step %.80q of task %s has taken over the effect %s of the child of step %.80q, but the handler makes both calls",
				other.Name, other.Task, effect.ID, n.Name).WithHint(twiceHint, a.by.ID, n.Name)
		}
	}
	t, err := a.tasks.Task(ctx, c.ID.String(), 0)
	switch {
	case err != nil && !isGone(err):
		return err
	case p.rewound[c.branch] && resumable(&t), p.resume[c.ID] && needsRetry(&t):
		n.RetryMillis = t.CompletedAt.UnixMilli()
	case old != nil && old.ID == c.ID && bytes.Equal(old.Request, n.Request[:]):
		n.Replaces = false
	case err != nil && c.Done: // only the earlier step still has the result
		r, err := a.read(ctx, readRequest{ID: c.parent, Names: []string{c.Name}})
		if len(r.Steps) == 1 && r.Steps[0].TaskID == c.ID.String() {
			n.Value = r.Steps[0].Value
			return a.tasks.PassClasses(ctx, c.parent, a.by.ID)
		}
		return err
	}
	return nil
}

// takeBack claims an unreached child for its own step. It fails if another call has the child or one of its effects,
// because the finished step around it cannot call it again.
func (a *adoption) takeBack(ctx context.Context, row childRow) error {
	p, c := a.pools[0], &candidate{childRow: row, branch: row.ID}
	other, _, err := a.claimOn(ctx, p, row.ID)
	if err != nil {
		return err
	}
	took, err := a.take(ctx, p, c, row.Name)
	if err != nil {
		return err
	}
	if !took {
		return problem.StepDiffers.Errorf("step %.80q of task %s has taken over the child of step %.80q, but the handler makes both calls", other.Name, other.Task, row.Name).
			WithHint(twiceHint, a.by.ID, row.Name)
	}
	return a.attach(ctx, p, c, &task.NewStep{Name: row.Name}, &row)
}

// resumable reports whether a retry of its caller also retries a child. One that a person has stopped before it ran
// runs only after a new approval.
func resumable(t *api.Task) bool {
	if t.Attempts > 0 {
		return t.State == "cancelled"
	}
	return stopped(t) && (t.ApproversNeeded > 0 || cause.ReleasedByParent.Matches(t.CauseCode, t.LastError))
}

// needsRetry reports whether a child that a retry covers must run again. For a cancelled effect, see resumable.
func needsRetry(t *api.Task) bool {
	cancelledEffect := t.State == "cancelled" && api.ExactlyOnce(t.Guarantee)
	return t.CompletedAt != nil && t.State != "completed" && !cancelledEffect
}

// checkReplacement rejects a new child under the name of a saved one, unless a retry or another call has freed the name.
func (a *adoption) checkReplacement(ctx context.Context, old *childRow) error {
	if old == nil || old.Rewound {
		return nil
	}
	if moved, _, err := a.taken(ctx, a.pools[0], old.ID, old.Name); moved || err != nil {
		return err
	}
	return problem.StepDiffers.Errorf("step %.80q created a child with another capability, input or key", old.Name)
}

// prepareEffect checks a new effect that has adopted none, and sets its key.
func (a *adoption) prepareEffect(ctx context.Context, n *task.NewStep, t *api.TaskSpec, keyed bool) error {
	if len(a.pools) > 0 && a.self.Owned && a.request == nil {
		self, err := a.tasks.Task(ctx, a.by.ID.String(), 0)
		if err != nil {
			return err
		}
		request := requestDigest(self.Action, self.Target, self.IdempotencyKey, self.Input)
		a.request = request[:]
	}
	if err := a.checkChanged(ctx, n, t, keyed); err != nil {
		return err
	}
	lost, err := a.lostUndoneEffects(ctx, n, keyed)
	if err == nil && keyed {
		err = a.skipLostRounds(ctx, t, lost)
	}
	if err != nil {
		return err
	}
	return a.freeKey(ctx, t, keyed, lost)
}

// checkChanged rejects a new effect in the place of an earlier one with another request, unless that one did not happen.
// In a map or loop, it is another item if both have keys and their inputs differ.
func (a *adoption) checkChanged(ctx context.Context, n *task.NewStep, asked *api.TaskSpec, keyed bool) error {
	for _, p := range a.pools {
		for _, c := range p.byName[innermost(n.Name)] {
			sameTask := c.parent == a.by.ID || bytes.Equal(c.parentRequest, a.request) || !c.belowPosition && bytes.Equal(c.parentPath, a.self.Path)
			samePlace := sameTask && task.OriginalName(c.Name) == n.Name
			// Adding or removing a wrapper also computes the effect's input again.
			nested := strings.HasSuffix("/"+n.Name, "/"+c.Name) || strings.HasSuffix(c.Name, "/"+n.Name)
			rewrapped := nested && !keyed && !c.positional && c.parent == p.owner && !p.rewound[c.branch]
			if !samePlace && !rewrapped || c.generation != a.generation[p] || bytes.Equal(c.Request, n.Request[:]) {
				continue
			}
			free, _, err := a.available(ctx, p, c, n.Name)
			if err != nil {
				return err
			}
			t, err := a.tasks.Task(ctx, c.ID.String(), 0)
			if err != nil && !isGone(err) {
				return err
			}
			harmless := stopped(&t) || t.State == "rolled_back" || err != nil && !c.Done
			otherItem := c.positional && keyed && !strings.HasPrefix(t.IdempotencyKey, tasks.DefaultKeyPrefix) && !text.Same(t.Input, asked.Input)
			otherCall := !samePlace && (t.Action != asked.Action || t.Target != asked.Target)
			chosen := a.self.Repeats && c.parent == a.by.ID && c.Done
			isFurther := otherItem || otherCall || chosen
			if free && !harmless && !isFurther {
				return problem.StepDiffers.Errorf("step %.80q has another capability, input or key than its earlier effect %s, which has happened or still may", n.Name, c.ID).
					WithHint("make the handler repeat that request, which `quorate task get %s --all` shows; if this is a further effect, give its step another name", c.ID)
			}
		}
	}
	return nil
}

// freeKey gives a new effect a key that no candidate has. A given key is taken from a candidate that did not happen.
// A default key also passes over as many unused keys as there are lost candidates.
func (a *adoption) freeKey(ctx context.Context, t *api.TaskSpec, given bool, lost int) error {
	for place, n := t.IdempotencyKey, 2; len(a.pools) > 0; n++ {
		id, err := a.taskWithKey(ctx, t)
		switch p := findPool(a.pools, id); {
		case err != nil:
			return err
		case id.IsZero() && !given && lost > 0:
			lost--
		case id.IsZero() && !given:
			return a.checkComplete()
		case p == nil:
			return nil
		case given:
			if live, _, err := a.taken(ctx, p, id, ""); live || err != nil {
				return err
			}
			return a.Do(ctx, id.Shard(), []ledger.Command{&task.DiscardEffect{ID: id}})[0].Err // a refusal leaves the key in use
		}
		t.IdempotencyKey = fmt.Sprintf("%s-%d", place, n)
	}
	return nil
}

// taskWithKey returns the task that has the key of t, or zero.
func (s *Service) taskWithKey(ctx context.Context, t *api.TaskSpec) (id ledger.TaskID, err error) {
	err = keyowner.At(ctx, s.Router, t.FleetID, t.IdempotencyKey, func(shard uint32) error {
		found := s.Do(ctx, shard, []ledger.Command{&task.Recall{Fleet: t.FleetID, Key: t.IdempotencyKey}})[0]
		id = found.Outcome.ID
		return found.Err
	})
	return id, err
}

// checkComplete rejects a new effect if a deleted task may have performed it.
func (a *adoption) checkComplete() error {
	for _, p := range a.pools {
		if !p.evicted.IsZero() {
			return problem.StepDiffers.Errorf("task %s of an earlier run was deleted, so it is unknown whether it has performed this effect", p.evicted).
				WithHint("check that the effect has not happened, give the call a key, and retry the task")
		}
	}
	return nil
}
