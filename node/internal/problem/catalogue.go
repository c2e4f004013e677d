package problem

import "github.com/quorate/quorate/node/api"

// entry describes one error code.
type entry struct {
	code            string
	status          int
	nodeLimitStatus int // status used when a node-wide limit is reached; 0 if none
	layer           int // 0 means the layer of the cause
	retry           api.Retry
	meaning         string // the meaning of the code, as a sentence

	// Exactly one of these is set. hint is the default fix, which a constructor or caller may
	// override. varies describes the hints if each error has its own. noHint explains why there is
	// no hint. varies and noHint are full sentences.
	hint, varies, noHint string

	local bool // created in the caller's process, never returned by a node
}

// inDetail is the noHint text of most validation errors.
const inDetail = "The detail describes the problem and the valid values."

// catalogue holds all entries in declaration order.
var catalogue []*entry

// declare adds an entry to the catalogue. Inlining it for every entry would enlarge the binary.
//
//go:noinline
func declare(e entry) *entry {
	catalogue = append(catalogue, &e)
	return &e
}

// Errorf returns an error with the entry's code and default hint.
//
//go:noinline
func (x *entry) Errorf(format string, args ...any) *api.Error {
	e := api.Errorf(x.status, x.layer, x.code, x.retry, format, args...)
	e.Hint = x.hint
	return e
}

// TaskErrorf is like Errorf, for an error about the task with the given ID.
func (x *entry) TaskErrorf(id, format string, args ...any) *api.Error {
	return withTask(id, x.Errorf(format, args...))
}

// nodeLimitErrorf is like Errorf, but uses the status for a node-wide limit.
func (x *entry) nodeLimitErrorf(format string, args ...any) *api.Error {
	e := x.Errorf(format, args...)
	e.Status = x.nodeLimitStatus
	return e
}

// withTask sets the task ID of e and returns e.
func withTask(id string, e *api.Error) *api.Error {
	e.Task = id
	return e
}
