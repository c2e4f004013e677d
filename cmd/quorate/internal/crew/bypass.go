package crew

// Only the merge queue should move the target. The lock stops an agent's ordinary commands, but not git update-ref
// or a push. A run therefore also compares the target with the tip that it saw last: around each turn, after each
// merge, and at its end. Git does not record who moved a branch, so a warning names only the commits.

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
)

// lastCheckTimeout limits the comparison at the end of a run, which may need a fetch.
const lastCheckTimeout = 5 * time.Second

// bypasses records the moves of the target that this run has not made.
type bypasses struct {
	mu       sync.Mutex // held while the tip is read, so that tips are compared in order
	tip      string
	moving   bool // this run is moving the target, and compares afterwards; a push can take minutes
	warnings []string
}

// checkBypass compares the target with its last known tip, and returns all warnings of the run. After an
// error, the next comparison covers the same commits.
func (r *runner) checkBypass(ctx context.Context) []string {
	b := &r.bypasses
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.moving {
		if tip, _ := r.Repo.Tip(ctx, r.Into); tip != "" {
			r.compareTip(ctx, tip)
		}
	}
	return slices.Clone(b.warnings)
}

// compareTip requires r.bypasses.mu.
func (r *runner) compareTip(ctx context.Context, tip string) {
	b := &r.bypasses
	if b.tip != tip {
		change, err := r.Repo.Bypass(ctx, b.tip, tip)
		if err != nil {
			return
		}
		if change != "" {
			b.warnings = append(b.warnings, fmt.Sprintf("%s moved outside this run's merge queue: it %s", r.Into, change))
		}
	}
	b.tip = tip
}

// moveTarget is Tree.Move for the run's target. It keeps the move from counting as a bypass. The
// caller holds r.merging.
func (r *runner) moveTarget(ctx context.Context, tree *repo.Tree, old, commit string) (moved bool, err error) {
	b := &r.bypasses
	b.mu.Lock()
	b.moving = true
	b.mu.Unlock()
	moved, err = tree.Move(ctx, r.Into, old, commit)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.moving = false
	if moved {
		r.compareTip(ctx, old)
		b.tip = commit
	}
	return moved, err
}

// guardTarget locks the target for a turn. The returned function unlocks it, and warns of its moves meanwhile.
func (j *job) guardTarget(ctx context.Context) (end func(), err error) {
	if j.targetLock != nil {
		if err := j.targetLock.Acquire(ctx); err != nil {
			return nil, err
		}
	}
	earlier := len(j.checkBypass(ctx))
	return func() {
		if j.targetLock != nil {
			if err := j.targetLock.Release(ctx); err != nil {
				j.say("Cannot unlock %s; run `quorate crew unlock`: %v", j.Config.Into, err)
			}
		}
		for _, warning := range j.checkBypass(ctx)[earlier:] {
			j.warn("during the turn, %s", warning)
		}
	}, nil
}

// unlockTargets ends the locks of killed runs.
func (r *runner) unlockTargets(ctx context.Context) error {
	unlocked, _, err := r.Repo.UnlockTargets(ctx)
	for _, branch := range unlocked {
		r.say("Unlocked %s, which an earlier run had left locked.", branch)
	}
	return err
}

// reportBypasses prints every warning when the run ends, because not each belongs to a task.
func (r *runner) reportBypasses(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastCheckTimeout)
	defer cancel()
	for _, warning := range r.checkBypass(ctx) {
		r.say("Warning: %s.", warning)
	}
}
