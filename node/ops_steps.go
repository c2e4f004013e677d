package node

import (
	"context"
	"io"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/taskfile"
)

// The methods in this file let an embedded agent use the steps of package durable.

// SaveSteps saves or opens steps of a leased task.
func (n *Node) SaveSteps(ctx context.Context, id string, r api.StepsRequest) (api.StepPage, error) {
	return on(n, func(c *core) (api.StepPage, error) { return c.steps.Save(ctx, id, r) })
}

// Steps returns a page of the steps that changed after the given number. It waits up to wait for one.
func (n *Node) Steps(ctx context.Context, id string, after uint64, wait time.Duration) (api.StepPage, error) {
	return on(n, func(c *core) (api.StepPage, error) { return c.steps.List(ctx, id, after, wait) })
}

// Suspend ends a lease until enough of the named steps have finished.
func (n *Node) Suspend(ctx context.Context, id string, r api.SuspendRequest) (api.SettleVerdict, error) {
	return on(n, func(c *core) (api.SettleVerdict, error) { return c.steps.Suspend(ctx, id, r) })
}

// Continue ends a lease, and starts the task again with a new input and without steps.
func (n *Node) Continue(ctx context.Context, id string, r api.ContinueRequest) (api.SettleVerdict, error) {
	return on(n, func(c *core) (api.SettleVerdict, error) { return c.steps.Continue(ctx, id, r) })
}

// Signal sends a signal to a task, or answers its question of that name.
func (n *Node) Signal(ctx context.Context, id string, r api.SignalRequest) (api.Step, error) {
	return on(n, func(c *core) (api.Step, error) { return c.steps.Signal(ctx, id, r) })
}

// CreateCallback returns the ticket of a callback URL for a leased task.
func (n *Node) CreateCallback(ctx context.Context, id string, r api.CallbackRequest) (api.Callback, error) {
	return on(n, func(c *core) (api.Callback, error) { return c.steps.CreateCallback(ctx, id, r) })
}

// PutFile stores a file of a leased task.
func (n *Node) PutFile(ctx context.Context, id, name string, u api.FileUpload, content io.Reader) (api.File, error) {
	in := taskfile.Upload{Target: taskfile.Target{ID: id, Name: name, AgentID: u.AgentID, Epoch: u.Epoch}, ContentType: u.ContentType, Size: -1, Content: content}
	if sized, ok := content.(interface{ Len() int }); ok {
		in.Size = int64(sized.Len())
	}
	return on(n, func(c *core) (api.File, error) { return c.files.Put(ctx, in) })
}
