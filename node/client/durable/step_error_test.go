package durable

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestSavedErrorIsNoStop(t *testing.T) {
	for _, stop := range stopErrors {
		for _, failure := range []error{stop, opaqueError{stop}, saved(stop), fmt.Errorf("outer: %w", saved(opaqueError{stop}))} {
			if errors.Is(saved(failure), stop) {
				t.Errorf("the saved error %q matches %q", failure, stop)
			}
		}
	}
}

func TestTimeoutOfASuspendedReleasedRunStillMatches(t *testing.T) {
	e := savedError(&api.Step{Kind: api.StepValue, Error: "fetch: context deadline exceeded\nWrapped error: context deadline exceeded"})
	if !errors.Is(e, context.DeadlineExceeded) {
		t.Errorf("%#v no longer matches, so its replay would take another branch", e)
	}
}
