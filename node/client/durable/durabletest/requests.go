package durabletest

import (
	"slices"
	"strings"
)

// record is the submissions and signals that a handler has made before one of its steps.
type record struct {
	seq      uint64 // of the task's steps at that time
	requests []string
}

func (t *task) recordRequests(requests []string) {
	if len(requests) > 0 {
		t.records = append(t.records, record{t.seq, requests})
	}
}

func (t *task) recordedRequests() (requests []string) {
	for _, r := range t.records {
		requests = append(requests, r.requests...)
	}
	return requests
}

// forgetRequests makes the handler repeat the requests that have followed the step s.
func (t *task) forgetRequests(s *step) {
	t.records = slices.DeleteFunc(t.records, func(r record) bool { return r.seq >= s.order })
}

// hasMadeRequests ignores the SDK's notes to its own replays.
func (t *task) hasMadeRequests() bool {
	isRequest := func(text string) bool { return !strings.HasPrefix(text, "!") }
	return slices.ContainsFunc(t.records, func(r record) bool { return slices.ContainsFunc(r.requests, isRequest) })
}
