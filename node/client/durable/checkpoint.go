package durable

// The cluster stores one checkpoint for a task. While steps have their own, it is {"!checkpoints": {OWNER: STATE, …}}.

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
)

// checkpoints has the states by their owner: the full name of a step, or "" for the task.
type checkpoints map[string]json.RawMessage

type storedCheckpoints struct {
	States checkpoints `json:"!checkpoints"`
}

func decodeCheckpoints(state json.RawMessage) checkpoints {
	var stored storedCheckpoints
	if json.Unmarshal(state, &stored) == nil && len(stored.States) > 0 {
		return stored.States
	}
	return checkpoints{"": state}
}

func (c checkpoints) encode() (json.RawMessage, error) {
	if state, ok := c[""]; ok && len(c) == 1 {
		return state, nil
	}
	return json.Marshal(storedCheckpoints{c})
}

// Checkpoint decodes the last state of [Attempt.Save] into v. It leaves v unchanged if there is none.
func (a *Attempt) Checkpoint(v any) error {
	state := a.stateFor("")
	if len(state) == 0 {
		return nil
	}
	a.warnOfSharedCheckpoint()
	return json.Unmarshal(state, v)
}

// Save stores a checkpoint on a quorum, for later attempts. The handler and all its steps share it.
func (a *Attempt) Save(ctx context.Context, state any) error {
	a.checkpointUse().saver.Store(enclosingStep(ctx))
	return a.save(ctx, "", state)
}

// StepCheckpoint is like [Attempt.Checkpoint], for the state of [Attempt.SaveStepCheckpoint].
func (a *Attempt) StepCheckpoint(ctx context.Context, v any) error {
	state := a.stateFor(enclosingStep(ctx))
	if len(state) == 0 {
		return nil
	}
	return json.Unmarshal(state, v)
}

// SaveStepCheckpoint stores the progress of the step or map item of ctx, for its later tries. No other step reads it.
// Outside a step, it stores the task's checkpoint.
func (a *Attempt) SaveStepCheckpoint(ctx context.Context, state any) error {
	return a.save(ctx, enclosingStep(ctx), state)
}

func enclosingStep(ctx context.Context) string {
	if s, ok := ctx.Value(scopeKey{}).(*scope); ok {
		return s.name
	}
	return ""
}

func (a *Attempt) stateFor(owner string) json.RawMessage {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.states[owner]
}

func (a *Attempt) save(ctx context.Context, owner string, state any) error {
	b, err := json.Marshal(state)
	if err != nil {
		return fmt.Errorf("durable: the checkpoint is not JSON: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	states := checkpoints{owner: b}
	for other, saved := range a.mu.states {
		if other != owner && !a.hasCompleted(other) {
			states[other] = saved
		}
	}
	a.mu.version++ // explicit, so that a delayed duplicate cannot replace a newer checkpoint
	request := api.SaveRequest{AgentID: a.AgentID, Epoch: a.Epoch, Version: a.mu.version}
	if request.State, err = states.encode(); err != nil {
		return err
	}
	_, err = persist(ctx, a.app, func(ctx context.Context) (api.Task, error) { return a.app.client.SaveCheckpoint(ctx, a.ID, request) })
	if err == nil {
		a.mu.states = states
	}
	return err
}

func (a *Attempt) hasCompleted(name string) bool {
	r := a.steps.Load()
	if r == nil {
		return false
	}
	step, _ := r.step(name)
	return step.State == api.StepDone
}

// checkpointUse belongs to a capability, so that it outlasts a suspension. It only decides a warning.
type checkpointUse struct {
	saver   atomic.Value // the name of the step that has last called Save
	warning sync.Once
}

func (a *Attempt) checkpointUse() *checkpointUse {
	use, _ := a.app.checkpointUses.LoadOrStore(a.Capability, new(checkpointUse))
	return use.(*checkpointUse)
}

// warnOfSharedCheckpoint has no context that names the reader. If the saver has completed, a running step is another one.
func (a *Attempt) warnOfSharedCheckpoint() {
	use := a.checkpointUse()
	saver, _ := use.saver.Load().(string)
	if a.hasCompleted(saver) && a.steps.Load().functions.Load() > 0 {
		use.warning.Do(func() {
			a.app.log.Warn("a step reads the checkpoint of an earlier step, and may skip work", "layer", "L1", "task", a.ID, "step", saver,
				"hint", "use StepCheckpoint and SaveStepCheckpoint for a step's own progress, or return a cursor from the step")
		})
	}
}
