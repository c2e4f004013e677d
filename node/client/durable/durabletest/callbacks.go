package durabletest

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// A call is a POST to the URL of a step.
type call struct {
	step  string
	value json.RawMessage
}

// Callback stands for a POST to the URL of the [durable.Callback] with this full step name, in the task or a child.
// It is delivered once that URL exists. A repeated value adds nothing.
func (r *Run[Out]) Callback(name string, value any) *Run[Out] {
	defer r.c.lock()()
	if r.root.finished() {
		r.c.err = fmt.Errorf("durabletest: cannot call back %q, because the task is %s", name, r.root.State)
	}
	r.c.calls = append(r.c.calls, call{name, r.c.encode(value)})
	return r
}

func createCallback(_ *task, _ *http.Request, in api.CallbackRequest) any {
	ticket := "qcb_" + rand.Text()
	return api.Callback{Ticket: ticket, Signal: api.CallbackSignal(in.Name, ticket)}
}

func signalOf(ticket *step) string {
	var saved api.SavedCallback
	_ = json.Unmarshal(ticket.Value, &saved) // the SDK has encoded it
	return saved.Signal
}

func (t *task) tickets() []*step {
	return t.list(func(s *step) bool { return strings.HasSuffix(s.Name, api.CallbackStepSuffix) })
}

func (t *task) signalsOf(ticket *step) []*step {
	prefix := signalOf(ticket) + "#"
	return t.list(func(s *step) bool { return strings.HasPrefix(s.Name, prefix) })
}

// receiveCall delivers the first call for which the task has a URL, and reports whether there was one.
func (t *task) receiveCall() bool {
	if t.finished() || t.State == rollingBack {
		return false
	}
	for i, c := range t.c.calls {
		ticket := t.steps[c.step+api.CallbackStepSuffix]
		if ticket == nil {
			continue
		}
		t.c.calls = slices.Delete(t.c.calls, i, i+1)
		if !slices.ContainsFunc(t.signalsOf(ticket), func(s *step) bool { return bytes.Equal(s.Value, c.value) }) {
			t.signal(signalOf(ticket), c.value)
		}
		return true
	}
	return false
}

func (t *task) discardSignalsOf(tickets []*step) {
	for _, ticket := range tickets {
		for _, s := range t.signalsOf(ticket) {
			delete(t.steps, s.Name)
		}
	}
}

// renewCallbacks makes a retry that drops these steps keep or repeat each URL together with its function. It returns
// the steps to drop and the tickets among them. If an effect has received a URL, it keeps both, and also returns an error.
func (t *task) renewCallbacks(dropped []*step, fromStep string) (steps, renewed []*step, conflict error) {
	for _, ticket := range t.tickets() {
		name := strings.TrimSuffix(ticket.Name, api.CallbackStepSuffix)
		if !slices.ContainsFunc(dropped, func(s *step) bool { return within(s.Name, name) }) {
			continue
		}
		inside := t.list(func(s *step) bool { return within(s.Name, name) && s.Kind != api.StepUndo })
		children := t.list(func(s *step) bool { return within(s.Name, name) && s.Kind == api.StepChild && !s.Undone })
		hasFailed := t.steps[name] != nil && t.steps[name].State == api.StepFailed && !slices.Contains(dropped, ticket)
		switch {
		case fromStep == "" && hasFailed && len(children) > 0: // the children resume with the URL
		case slices.ContainsFunc(children, t.stands):
			conflict = reject(http.StatusConflict, "retry_needs_choice",
				fmt.Sprintf("an effect has received the URL of callback %q; retry from a later step, or use ForceRetry", name))
			dropped = slices.DeleteFunc(dropped, func(s *step) bool { return s == ticket })
		default:
			dropped = append(dropped, inside...)
			renewed = append(renewed, ticket)
		}
	}
	return dropped, renewed, conflict
}
