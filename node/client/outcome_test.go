package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestErrorsBecomeVerdicts(t *testing.T) {
	declined := errors.New("declined")
	for i, c := range []struct {
		err  error
		want api.Settlement
	}{
		{declined, api.Settlement{Verdict: "fail"}},
		{Permanent(NotDone(nil)), api.Settlement{Verdict: "fail", NoRetry: true, NotDone: true}},
		{&url.Error{Err: &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}}, api.Settlement{Verdict: "fail"}},
		{&url.Error{Err: &net.OpError{Op: "read", Err: syscall.ECONNRESET}}, api.Settlement{Verdict: "unknown"}},
		{fmt.Errorf("bank: %w", os.ErrDeadlineExceeded), api.Settlement{Verdict: "unknown"}},
		{context.Canceled, api.Settlement{Verdict: "unknown"}},
		{Permanent(io.ErrUnexpectedEOF), api.Settlement{Verdict: "unknown", NoRetry: true}},
		{NotDone(context.DeadlineExceeded), api.Settlement{Verdict: "fail", NotDone: true}},
		{errors.Join(NotDone(nil), InDoubt(nil)), api.Settlement{Verdict: "unknown"}},
		{Release(NotDone(declined), time.Minute), api.Settlement{Verdict: "release", NotDone: true, RetryAfterSeconds: 60}},
		{Release(nil, 2*MaxReleaseDelay), api.Settlement{Verdict: "release", RetryAfterSeconds: MaxReleaseDelay.Seconds()}},
	} {
		if c.want.Error = c.err.Error(); !reflect.DeepEqual(failure(c.err), c.want) {
			t.Errorf("case %d: got %+v, want %+v", i, failure(c.err), c.want)
		}
	}
}

func TestReleaseFallsBackOnAnOldNode(t *testing.T) {
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		switch body := string(b); {
		case strings.Contains(body, "retry_after_seconds") || strings.Contains(body, "not_done"):
			http.Error(w, `{"status":400,"code":"unknown_field","retry":"no"}`, http.StatusBadRequest)
		case strings.Contains(body, `"verdict":"unknown"`):
			fmt.Fprint(w, `{"outcomes":[{"state":"unknown"}]}`)
		case strings.Contains(body, `"verdict":"fail"`):
			fmt.Fprint(w, `{"outcomes":[{"state":"ready"}]}`)
		}
	}))
	defer old.Close()
	for want, cause := range map[string]error{"unknown": nil, "ready": NotDone(nil)} {
		_, state, err := dial(t, 0, old.URL).RunAttempt(t.Context(), Attempt{Lease: lease("t", 1), ReportTimeout: eventually,
			Perform: func(context.Context) api.Settlement { return failure(Release(cause, time.Minute)) }})
		if state != want || err != nil {
			t.Errorf("state %q, %v; want %s", state, err, want)
		}
	}
}

// silentRenewer counts requests and never responds.
type silentRenewer struct{ requests atomic.Int32 }

func (r *silentRenewer) Start(ctx context.Context, id string, c api.Claim) (api.Renewal, error) {
	return r.Renew(ctx, id, c)
}

func (r *silentRenewer) Renew(ctx context.Context, _ string, _ api.Claim) (api.Renewal, error) {
	r.requests.Add(1)
	<-ctx.Done()
	return api.Renewal{}, ctx.Err()
}

func TestOnlyEffectsWaitForConfirmation(t *testing.T) {
	const tasks = maxRenewals + 1
	for guarantee, want := range map[string][2]int32{"at_least_once": {tasks, 0}, "exactly_once": {0, maxRenewals}} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int32
			node := new(silentRenewer)
			w := idle(t, WorkConfig{Concurrency: tasks, Renewer: node, Perform: func(context.Context, *Task) api.Settlement {
				calls.Add(1)
				return api.Settlement{Verdict: api.VerdictComplete}
			}})
			defer w.stopWatchdog()
			for i := range tasks {
				w.take([]api.Lease{{TaskID: strconv.Itoa(i), Epoch: 1, Guarantee: guarantee, LeaseSeconds: 60}})
			}
			time.Sleep(maxHedge / 2) // virtual time
			requests := node.requests.Load()
			w.calls.Wait()
			if got := [2]int32{calls.Load(), requests}; got != want {
				t.Errorf("%s: handler calls and requests are %v, want %v", guarantee, got, want)
			}
			if s := said(w)[0].Settle[0]; want[0] == 0 && (s.Verdict != api.VerdictRelease || !s.NotDone) {
				t.Errorf("an unconfirmed task was settled as %+v", s)
			}
		})
	}
}
