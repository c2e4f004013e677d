package durable

// The cluster stores one checkpoint for a task. A single state is stored as it is, and a record names the step that owns
// it. Several are stored as {"!checkpoints": [[OWNER, STATE], …]}, oldest first. The handler's owner is "".

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
)

const (
	ownerRecord        = "!checkpoint" // =VERSION:EPOCH:OWNER
	maxRecordBytes     = 128
	maxCheckpointBytes = 256 << 10
)

type ownedState struct {
	owner string
	state json.RawMessage
}

func (o ownedState) MarshalJSON() ([]byte, error) { return json.Marshal([]any{o.owner, o.state}) }

func (o *ownedState) UnmarshalJSON(b []byte) error {
	return json.Unmarshal(b, &[]any{&o.owner, &o.state})
}

type storedStates struct {
	States []ownedState `json:"!checkpoints"`
}

// Checkpoint decodes the last saved state into v. It leaves v unchanged if there is none.
//
// Each step has its own checkpoint, and starts from the handler's. The handler reads the latest one, whoever saved it. A
// goroutine that a step's function has started must call [Current] with the step's context.
func (a *Attempt) Checkpoint(v any) error {
	state := a.stateFor(a.callers.step())
	if len(state) == 0 {
		return nil
	}
	return json.Unmarshal(state, v)
}

func (a *Attempt) stateFor(reader string) json.RawMessage {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range slices.Backward(a.states()) {
		if encloses(s.owner, reader) || encloses(reader, s.owner) {
			return s.state
		}
	}
	return nil
}

func encloses(outer, step string) bool {
	return outer == "" || outer == step || strings.HasPrefix(step, outer+"/")
}

// states returns the content of the checkpoint. Call with the lock held.
func (a *Attempt) states() []ownedState {
	c := a.lease.Checkpoint
	if a.mu.states != nil || c == nil {
		return slices.Clone(a.mu.states)
	}
	var stored storedStates
	if json.Unmarshal(c.State, &stored) == nil && len(stored.States) > 0 {
		return stored.States
	}
	only := ownedState{state: c.State}
	for _, record := range a.steps.Load().ownerRecords() {
		if version, owner := parseOwner(record); version <= c.Version {
			only.owner = owner
		}
	}
	return []ownedState{only}
}

// ownerRecords returns the values of the saved records. r may be nil.
func (r *run) ownerRecords() []string {
	if r == nil {
		return nil
	}
	return r.requestLog.values(ownerRecord)
}

func parseOwner(record string) (version uint64, owner string) {
	number, rest, _ := strings.Cut(record, ":")
	_, owner, _ = strings.Cut(rest, ":")
	version, _ = strconv.ParseUint(number, 10, 64) // an SDK has formatted it
	return version, owner
}

// Save stores a checkpoint on a quorum, for later tries and attempts. In a step's function, it belongs to that step.
func (a *Attempt) Save(ctx context.Context, state any) error {
	b, err := json.Marshal(state)
	if err != nil {
		return fmt.Errorf("durable: the checkpoint is not JSON: %w", err)
	}
	saver := ownedState{state: b}
	if s, ok := ctx.Value(scopeKey{}).(*scope); ok {
		saver.owner = s.name
	} else {
		saver.owner = a.callers.step()
	}
	r := a.steps.Load()
	if r == nil && a.lease.KeptSteps != nil { // they may record another owner
		if r, err = runOf(a.handler); err != nil {
			return err
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	states := slices.DeleteFunc(a.states(), func(s ownedState) bool { return encloses(saver.owner, s.owner) || r.hasSucceeded(s.owner) })
	states = append(states, saver)
	a.mu.version++ // explicit, so that a delayed duplicate cannot replace a newer checkpoint
	request := api.SaveRequest{AgentID: a.AgentID, Epoch: a.Epoch, Version: a.mu.version}
	if request.State, err = r.encodeStates(states, request.Version); err != nil {
		return err
	}
	_, err = persist(ctx, a.app, func(ctx context.Context) (api.Task, error) { return a.app.client.SaveCheckpoint(ctx, a.ID, request) })
	if err == nil {
		a.mu.states = states
	}
	return err
}

// hasSucceeded reports whether the step, or one that encloses it, is done.
func (r *run) hasSucceeded(name string) bool {
	for path := range paths(name) {
		if step, _ := r.step(path); step.State == api.StepDone {
			return true
		}
	}
	return false
}

// encodeStates returns the stored form of the newest states that fit, and records the owner of a single one. r may be nil
// if that is the handler.
func (r *run) encodeStates(states []ownedState, version uint64) (json.RawMessage, error) {
	for ; len(states) > 1; states = states[1:] {
		if b, err := json.Marshal(storedStates{states}); len(b) <= maxCheckpointBytes {
			return b, err
		}
	}
	only, last := states[0], ""
	if records := r.ownerRecords(); len(records) > 0 {
		last = records[len(records)-1]
	}
	if since, owner := parseOwner(last); owner == only.owner && since <= version {
		return only.state, nil
	}
	record := fmt.Sprintf("%s=%d:%d:%s", ownerRecord, version, r.Lease.Epoch, only.owner)
	if len(record) > maxRecordBytes || r.attempt.RunKey != "" { // the retry of a keyed run takes any record for a submission
		return json.Marshal(storedStates{states})
	}
	return only.state, r.saveRecords([]string{record})
}
