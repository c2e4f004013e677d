package console

import (
	"context"
	"crypto/sha256"
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func (f *fake) CountTasks(context.Context, api.TaskCountRequest) (api.TaskCount, error) {
	return answer(f, api.TaskCount{Count: 2, Exact: true, Groups: []api.TaskGroup{{Action: evil, Target: evil, Cause: evil, Count: 2, TaskID: id}}})
}

func (f *fake) BulkTasks(context.Context, tasks.BulkInput) (api.BulkResult, error) {
	return answer(f, api.BulkResult{Cutoff: "c", Matched: 1, Examples: []api.Task{f.one()}})
}

// openWith returns a console in which one operation has another handler.
func openWith[In, Out any](o *ops.Op[In, Out], handle func(context.Context, In) (Out, error)) http.Handler {
	table := (&fake{state: "failed"}).table()
	o.Override(table, handle)
	return New(table, Config{Logger: slog.New(slog.DiscardHandler)})
}

// expectPage gets a page, or posts a form to it, and returns the page's hidden fields.
func expectPage(t *testing.T, h http.Handler, path string, form url.Values, parts ...string) url.Values {
	t.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	_, page, _ := strings.Cut(ask(h, method, Prefix+path, form).Body.String(), "<main")
	for _, part := range parts {
		if !strings.Contains(page, part) {
			t.Errorf("%s %s lacks %q: %.1000s", method, path, part, page)
		}
	}
	fields := url.Values{}
	for _, m := range regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(page, -1) {
		fields.Set(m[1], html.UnescapeString(m[2]))
	}
	return fields
}

func TestBulkContinuesAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var changes []string
		var outage error
		h := openWith(tasks.BulkOp, func(ctx context.Context, in tasks.BulkInput) (api.BulkResult, error) {
			time.Sleep(scanTime) // virtual time: one page for each request
			out := api.BulkResult{Cutoff: "c", Matched: 2, NextCursor: map[string]string{"": "next"}[in.Cursor]}
			if !in.Body.DryRun && outage == nil {
				out.Done = 2
				changes = append(changes, strings.Join([]string{in.Error, in.Body.Cutoff, in.Cursor, api.CallerOf(ctx).Name, in.Body.Reason}, "/"))
			}
			return out, outage
		})
		form := expectPage(t, h, "bulk?do=cancel&error=x", nil, "2 so far")
		form = expectPage(t, h, "bulk", form, "Cancel 4 tasks?")
		expectPage(t, h, "bulk?"+form.Encode(), nil, "2 so far") // a link cannot confirm
		for _, mistake := range []string{"do=approve", "progress=", "agnet=a", "since=noon"} {
			bad, _ := url.ParseQuery(mistake + "&" + form.Encode())
			expectPage(t, h, "bulk", bad, "The action failed.", "bad_parameter")
		}
		form.Set("by", "ann")
		form.Set("reason", "old")
		form = expectPage(t, h, "bulk", form, `value="2" max="4"`, "cutoff=c")
		outage = errDown
		form = expectPage(t, h, "bulk", form, "2 of 4", `data-continue="1000"`)
		outage = nil
		expectPage(t, h, "bulk", form, "4 tasks were cancelled.")
		if got, want := strings.Join(changes, " "), "x/c//ann/old x/c/next/ann/old"; got != want {
			t.Errorf("got the requests %q, want %q", got, want)
		}
	})
}

func TestHistoryIsWholeOrMarked(t *testing.T) {
	pages := map[string]api.RecordPage{
		"":  {Records: []api.Record{{Verb: "submit"}}, NextCursor: "a"},
		"a": {NextCursor: "b"},
		"b": {Records: []api.Record{{Verb: "timeout"}}},
	}
	h := openWith(audit.ListOp, func(_ context.Context, f api.AuditFilter) (api.RecordPage, error) { return pages[f.Cursor], nil })
	expectPage(t, h, "tasks/"+id, nil, "submitted it", "Its deadline passed")
	pages["b"] = api.RecordPage{Records: make([]api.Record, api.MaxPage), NextCursor: "b"}
	expectPage(t, h, "tasks/"+id, nil, "This history is incomplete")
	expectPage(t, h, "agents/a", nil, "This history is incomplete")
}

func TestUnfinishedCountsAndSearchesAreMarked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openWith(tasks.CountOp, func(context.Context, api.TaskCountRequest) (api.TaskCount, error) {
			time.Sleep(scanTime) // virtual time
			return api.TaskCount{Count: 10, NextCursor: "n", Groups: []api.TaskGroup{{Count: 5, TaskID: id}}}, nil
		})
		expectPage(t, h, "", nil, "<b>10+</b> failed", "at least 10 tasks failed")
		h = openWith(tasks.CountOp, func(context.Context, api.TaskCountRequest) (api.TaskCount, error) {
			return api.TaskCount{}, problem.UpgradeNotFinished("counting")
		})
		expectPage(t, h, "", nil, "at least 1 task failed")
		h = openWith(tasks.ListOp, func(context.Context, api.TaskFilter) (api.TaskPage, error) {
			time.Sleep(scanTime) // virtual time
			return api.TaskPage{NextCursor: "n", Progress: &api.ScanProgress{Scanned: 3, Total: 9}}, nil
		})
		expectPage(t, h, "tasks?text=x", nil, "has read 3 of 9 tasks", "Search further")
		expectPage(t, h, "tasks?agnet=a", nil, "<b>agnet:a</b> is not a valid filter")
	})
}

func TestRecordsReadAsSentences(t *testing.T) {
	causes := errorCauses{}
	causes.add("boom")
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte("boom")))
	for record, want := range map[string]string{
		"step failed value charge":                "The step “charge” failed: boom",
		"step value failed value":                 "w finished the step “failed value”",
		"step signal paid#1":                      "ann sent the signal “paid”",
		"step undo pay!undo":                      "w registered how to undo “pay”",
		"step_open sleep ship/!try2":              "Try 2 of the step “ship” failed",
		"suspend for 2 of 3 steps":                "w suspended it until 2 steps finish",
		"fail not done, " + digested + hash:       "w failed without performing its effect: boom",
		"fail refused by lint, " + digested + "0": "w returned a result that lint refused",
		"rolled_back rollback_failed: closed":     "Its rollback failed: closed",
		"handoff_refused 1: busy":                 "w declined the handoff: busy",
		"resolve not-done":                        "ann resolved it as not done",
		"expire lease_expired":                    "w stopped responding and lost the lease",
		"newer_verb x":                            "The audit log recorded the event “newer verb”: x",
	} {
		verb, detail, _ := strings.Cut(record, " ")
		s := describeRecord(api.Record{Verb: verb, Detail: detail, AgentID: "w", Actor: "ann", Result: hash}, causes)
		if got := strings.Trim(s.Who+" "+s.What+": "+s.Quote, ": "); got != want {
			t.Errorf("%s: got %q, want %q", record, got, want)
		}
	}
}

func TestTypedFilters(t *testing.T) {
	for text, want := range map[string]string{
		`error:503 since:2h`:            "error=503&since=2026-01-01 10:00:00",
		`error:"address unknown"`:       "error=address unknown",
		`error: address unknown key:a`:  "error=address unknown&key=a",
		`error:"no key:a" can:pay:card`: "can=pay:card&error=no key:a",
		`place:order state:failed`:      "search=place:order&state=failed",
		`action:place target:order`:     "action=place&target=order",
		`rpc error: closed`:             "",
		`bad state`:                     "",
		`error:""`:                      "",
	} {
		q := url.Values{}
		found := setTypedFilters(q, text, parseTime("2026-01-01 12:00"))
		if got, _ := url.QueryUnescape(q.Encode()); got != want || found != (want != "") {
			t.Errorf("%s: got %q and %v, want %q", text, got, found, want)
		}
	}
}

func TestHeadingAndActionsCoverEveryPage(t *testing.T) {
	h := openWith(tasks.ListOp, func(context.Context, api.TaskFilter) (api.TaskPage, error) {
		return api.TaskPage{Tasks: []api.Task{{TaskID: id, State: "completed"}}, NextCursor: "n"}, nil
	})
	expectPage(t, h, "tasks?state=completed", nil, "2 tasks match.")
	expectPage(t, h, "tasks?state=all&since=2026-01-01", nil, "Retry all", "Dismiss all", "Cancel all")
}

func TestConfirmationExplainsItsCount(t *testing.T) {
	h := openWith(tasks.BulkOp, func(context.Context, tasks.BulkInput) (api.BulkResult, error) {
		return api.BulkResult{Matched: 9, Children: 2, Dismissed: 1, Skipped: []api.BulkSkip{{Count: 4}}}, nil
	})
	expectPage(t, h, "bulk?do=retry", nil, "Retry 5 tasks?", "3 workflows or standalone tasks and 2 children", "1 dismissed task", "4 will be skipped")
}
