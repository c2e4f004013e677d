package durabletest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

// key follows the cluster's rules for the mailbox, the state and the runs of a key.
type key struct {
	c        *cluster
	name     string
	spec     api.TaskSpec
	state    json.RawMessage
	values   map[string]json.RawMessage
	messages []*message // a message's ID is its index
	open     *task
	ended    time.Time // of the last run
	starts   int       // in this call of cluster.run
}

type message struct {
	api.SignalRequest
	owner *task
	step  *step // nil unless a wait of the owner has received it
}

func (c *cluster) key(spec api.TaskSpec, name string) *key {
	for _, k := range c.keys {
		if k.name == name && k.spec.Action == spec.Action && k.spec.Target == spec.Target {
			return k
		}
	}
	k := &key{c: c, name: name, spec: spec, values: map[string]json.RawMessage{}}
	c.keys = append(c.keys, k)
	return k
}

func (c *cluster) keyOf(capability, name string) *key {
	action, target, _ := strings.Cut(capability, ":")
	return c.key(api.TaskSpec{Action: action, Target: target}, name)
}

func (c *cluster) send(_ *task, _ *http.Request, in api.KeyedSend) any {
	if refusal := customerConflict(in.Task.Customer, c.customerOf(in.Task.CreatorTaskID), "its creator"); refusal != nil {
		return refusal
	}
	k := c.key(in.Task, in.Key)
	if refusal := k.admit(in.Task.Customer); refusal != nil {
		return refusal
	}
	i := slices.IndexFunc(k.messages, func(m *message) bool { return m.Key == in.IdempotencyKey })
	if i < 0 {
		i = len(k.messages)
		k.messages = append(k.messages, &message{SignalRequest: api.SignalRequest{Name: in.Name, Value: in.Value, Key: in.IdempotencyKey}})
	}
	return api.KeyedReceipt{Message: strconv.Itoa(i)}
}

func (c *cluster) keyState(_ *task, r *http.Request, _ []byte) any {
	return api.KeyedState{State: c.keyOf(r.FormValue("capability"), r.FormValue("key")).state}
}

// oldest returns the first message that the run owns, or the first unread one if run is nil.
func (k *key) oldest(run *task) *message {
	if i := slices.IndexFunc(k.messages, func(m *message) bool { return m.owner == run }); i >= 0 {
		return k.messages[i]
	}
	return nil
}

// proceed ends or starts a run, or delivers a message. It reports whether one of these was due.
func (k *key) proceed() bool {
	if k.open != nil && !k.open.finished() {
		return k.deliver()
	}
	if k.open != nil {
		k.end()
		return true
	}
	ttl := bridge.Declaration(k.c.app, k.spec.Action+":"+k.spec.Target).StateTTLSeconds
	if ttl > 0 && !k.ended.IsZero() && k.c.now.Sub(k.ended).Seconds() >= ttl {
		k.state = nil
		clear(k.values)
	}
	if i := slices.IndexFunc(k.c.tasks, func(t *task) bool { return t.keyed == k && !t.finished() }); i >= 0 {
		k.begin(k.c.tasks[i]) // it was retried
	} else if k.oldest(nil) != nil {
		k.begin(k.c.create(k.spec))
	}
	return k.open != nil
}

func (k *key) begin(run *task) {
	k.starts++
	if k.starts > maxRuns {
		k.c.err = fmt.Errorf("durabletest: key %q has started %d runs; use Advance to test an endless loop", k.name, maxRuns)
	}
	k.open = run
	switch {
	case !run.hasNewState():
	case !run.hasUnnamedEffect():
		run.restart()
	case run.forced:
		run.ignoresState = true
	default:
		run.finish(failed, nil, "retry_needs_choice: "+newStateError)
		return
	}
	run.keyed = k
	if !run.ignoresState {
		run.Input = k.state
	}
	run.values = k.values
	run.codeSince = run.seq // the steps of a retried run may have had an older state as their input
}

// deliver gives each wait of the open run the oldest message with its name, and reports whether there was any.
func (k *key) deliver() (delivered bool) {
	for _, s := range k.open.openSteps() {
		if s.Kind != api.StepSignal || s.Unread {
			continue
		}
		for i, m := range k.messages {
			available := m.step == nil && (m.owner == nil || m.owner == k.open)
			if available && m.Name == s.Name[:strings.LastIndexByte(s.Name, '#')] {
				k.give(s, m, uint64(i+1))
				delivered = true
				break
			}
		}
	}
	return delivered
}

// give ends a wait of the open run with a message, or with an error if the message must go to the next run.
func (k *key) give(s *step, m *message, number uint64) {
	if m.owner == nil && k.open.ignoresState {
		code := "bad_state"
		if s.DueAt != nil {
			code = "timed_out"
		}
		k.open.fail(s, code, "the run was retried with an earlier state, so its key's messages go to the next run")
		return
	}
	m.owner = k.open
	m.step = s
	s.MessageNumber = number
	k.open.complete(s, m.Value)
}

// takeBack returns to the mailbox the messages whose waits the open run has withdrawn.
func (k *key) takeBack() {
	for _, m := range k.messages {
		if m.owner == k.open && m.step != nil && m.step.Unread {
			delete(k.open.steps, m.step.Name)
			m.owner = nil
			m.step = nil
		}
	}
}

func (k *key) saveState(run *task, state json.RawMessage) {
	if !run.ignoresState {
		k.state = state
	}
}

func (k *key) end() {
	k.takeBack()
	if m := k.oldest(nil); m != nil && k.oldest(k.open) == nil {
		m.owner = k.open
	}
	if k.open.State == completed {
		k.saveState(k.open, k.open.Result)
	}
	k.open = nil
	k.ended = k.c.now
}

func (t *task) isOpenRun() bool { return t.keyed != nil && t.keyed.open == t }
