package task

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task that is suspended between two tries of a step has the failed try's error as its own, so that searches and
// lists treat it like a task between two attempts. It keeps the error until the step has an outcome or the run ends.

// These surround the step's name in that error. Clients strip this form to get the innermost error.
const (
	backoffErrorStart = `step "`
	backoffErrorEnd   = `" failed (backoff): `
)

func backoffErrorPrefix(step string) string {
	return backoffErrorStart + strings.NewReplacer(`"`, "'", "\n", " ").Replace(step) + backoffErrorEnd
}

// backoffError returns the task's error for the newest backoff that it awaits, or "".
func (t *Tasks) backoffError(e *entry) string {
	if t.journal.Rules < shard.Format5 {
		return ""
	}
	for _, o := range slices.Backward(e.steps.open) {
		if o.kind != StepSleep || !o.awaited {
			continue
		}
		if s := mustRead(t.stepRows.at(e, o.seq)); s.backoff() {
			return wire.Cut(backoffErrorPrefix(parentName(s.Name))+s.Error, wire.MaxErrorBytes)
		}
	}
	return ""
}

func (e *entry) hasBackoffError() bool {
	return e.hasCause(cause.StepBackoff)
}

// clearBackoffError must be called for a step that has finished.
func (t *Tasks) clearBackoffError(e *entry, s *Step) {
	if t.journal.Rules >= shard.Format5 && e.hasBackoffError() && strings.HasPrefix(e.err, backoffErrorPrefix(s.Name)) {
		e.clearError()
	}
}
