package durabletest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

// Key is one key of a [durable.Keyed] handler. Only [Key.State] and [Key.Advance] run handlers.
type Key[State any] struct {
	c   *cluster
	key *key
}

// NewKey creates a key with the given state in a new in-memory cluster, which lasts until ctx ends.
func NewKey[State any](ctx context.Context, declared *durable.Declared[State, State], name string, state State) *Key[State] {
	app, spec, err := bridge.Key(declared, name)
	c := newCluster(ctx, app)
	c.err = errors.Join(err, c.serve())
	k := c.key(spec, name)
	k.state = c.encode(state)
	return &Key[State]{c, k}
}

// Send appends a message to the key's mailbox.
func (k *Key[State]) Send(name string, value any) *Key[State] {
	defer k.c.lock()()
	k.key.messages = append(k.key.messages, &message{SignalRequest: api.SignalRequest{Name: name, Value: k.c.encode(value)}})
	return k
}

// all returns a Run for the methods that concern the whole cluster.
func (k *Key[State]) all() *Run[State] { return &Run[State]{c: k.c} }

// Answer is [Run.Answer] for every run.
func (k *Key[State]) Answer(name string, value any) *Key[State] {
	k.all().Answer(name, value)
	return k
}

// Supply is [Run.Supply] for every run.
func (k *Key[State]) Supply(stepOrCapability string, outcome any) *Key[State] {
	k.all().Supply(stepOrCapability, outcome)
	return k
}

// Proxy is [Run.Proxy] for every run.
func (k *Key[State]) Proxy(credential string, h http.Handler) *Key[State] {
	k.all().Proxy(credential, h)
	return k
}

// Advance runs the key's handler while d of virtual time passes.
func (k *Key[State]) Advance(d time.Duration) error { return k.all().Advance(d) }

// State processes all messages, and returns the key's state. If runs have ended without completing, the error has a
// [*durable.FailedError] for each. It wraps [ErrWaiting] if a run is still open.
func (k *Key[State]) State() (state State, err error) {
	defer k.c.lock()()
	if err := k.c.run(time.Time{}); err != nil {
		return state, err
	}
	if k.key.state != nil {
		err = json.Unmarshal(k.key.state, &state)
	}
	for _, t := range k.c.tasks {
		if t.keyed == k.key && t.finished() && t.State != completed {
			err = errors.Join(err, &durable.FailedError{TaskID: t.TaskID, State: t.State, Reason: t.LastError})
		}
	}
	if k.key.open != nil {
		err = errors.Join(err, fmt.Errorf("%w for %s; use Send, Answer or Supply", ErrWaiting, strings.Join(k.c.missing(), ", ")))
	}
	return state, err
}

// RunOf returns the run that has read the key's message number i, counted from 0, or nil. Its result is the reply.
func (k *Key[State]) RunOf(i int) *Run[State] {
	defer k.c.lock()()
	if i < 0 || i >= len(k.key.messages) || k.key.messages[i].owner == nil {
		return nil
	}
	return &Run[State]{k.c, k.key.messages[i].owner}
}

// Published returns the latest values that the task, or the runs of its key, have published.
func (r *Run[Out]) Published() map[string]json.RawMessage {
	defer r.c.lock()()
	return maps.Clone(r.root.values)
}

// Messages returns the messages that were sent to a key.
func (r *Run[Out]) Messages(capability, key string) (sent []api.SignalRequest) {
	defer r.c.lock()()
	for _, m := range r.c.keyOf(capability, key).messages {
		sent = append(sent, m.SignalRequest)
	}
	return sent
}
