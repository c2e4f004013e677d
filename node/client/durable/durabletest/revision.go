package durabletest

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/node/api"
)

// Revision makes the task a run that has begun under revision n, so that a test can take an old branch of its handler.
// Call it before the task runs. By default, the run takes the revision of [durable.Revision].
func (r *Run[Out]) Revision(n int) *Run[Out] {
	defer r.c.lock()()
	switch {
	case n < 0 || n > api.MaxRevision:
		r.c.err = fmt.Errorf("durabletest: the revision is %d; use a number from 0 to %d", n, api.MaxRevision)
	case r.root.hasBegun:
		r.c.err = errors.New("durabletest: the run has begun, so it keeps its revision; call Revision once, before Result or Advance")
	default:
		r.root.begin(n)
	}
	return r
}

// begin gives a revision to the task's run, unless it has begun.
func (t *task) begin(revision int) {
	if !t.hasBegun {
		t.hasBegun = true
		t.Revision = revision
	}
}
