package durable

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func TestReleaseForARefusedToolCallIsLimited(t *testing.T) {
	refusal := limitWait(http.Header{"Retry-After": {"3600"}})
	for name, x := range map[string]struct {
		format int
		reason error
		want   bool
	}{
		"format 9":      {9, refusal, true},
		"format 8":      {8, refusal, false},
		"the same text": {9, client.Release(errors.New(errToolLimit.Error()), time.Hour), false},
	} {
		lease := api.Lease{LedgerFormat: x.format}
		expect := func(source string, s api.Settlement) {
			if s.Verdict != api.VerdictRelease || s.Limited != x.want {
				t.Errorf("%s, from %s: got %+v, want a release with Limited %t", name, source, s, x.want)
			}
		}
		expect("the handler", newAttempt(&App{}, "a", lease, nil).failure(x.reason, nil))

		ctx, stop := context.WithCancelCause(t.Context())
		r := newRun(client.Holder{Context: ctx, Stop: stop, Lease: &lease}, nil)
		r.mu.release = x.reason
		s := api.Settlement{Verdict: api.VerdictRelease, Limited: !x.want} // the run's first wait replaces it
		r.Finish(&s)
		expect("the run", s)
	}
}
