package client

import (
	"context"
	"errors"
	"log/slog"

	"github.com/quorate/quorate/node/api"
)

// ErrSuspended ends the context of a handler whose task now waits without a lease. It wraps [ErrRevoked].
var ErrSuspended error = suspended{}

type suspended struct{}

func (suspended) Error() string { return "client: the task was suspended until its wait is over" }
func (suspended) Unwrap() error { return ErrRevoked }

// Extension is the state that package durable keeps for one call of a handler.
type Extension interface {
	// Finish is called after the handler has ended, and may change its settlement. It returns false
	// if the extension has ended the lease, so that nothing must be reported.
	Finish(*api.Settlement) (report bool)
}

// Holder describes one call of a handler to its [Extension].
type Holder struct {
	AgentID string
	Lease   *api.Lease
	// Complete is true if the lease came by a transport that carries its KeptSteps.
	Complete bool
	// Cluster is the [*Client] or the embedded node through which the task was leased, or nil.
	Cluster Renewer
	Context context.Context         // the handler's
	Stop    context.CancelCauseFunc // ends Context
	Logger  *slog.Logger            // may be nil

	Version  func() string // returns the worker's code version; may be nil
	Draining func() bool   // reports whether the worker is stopping; may be nil
}

// leaseOwner is a [*Task] or an [ownAttempt].
type leaseOwner interface{ holder() Holder }

func (t *Task) holder() Holder {
	return Holder{AgentID: t.w.cfg.Manifest.AgentID, Lease: &t.Lease, Cluster: t.w.cluster, Logger: t.w.cfg.Logger,
		Version: t.w.version, Draining: t.w.isDraining}
}

func (w *worker) version() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cfg.Version != nil {
		return w.cfg.Version()
	}
	return w.cfg.Manifest.Version
}

func (w *worker) isDraining() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.draining
}

type ownAttempt struct {
	*Attempt
	c *Client
}

func (a ownAttempt) holder() Holder {
	return Holder{AgentID: a.AgentID, Lease: &a.Lease, Complete: true, Cluster: a.c}
}

// Extend returns the extension of the handler that was given ctx. The first call creates it.
// Concurrent first calls may each call create, so create must start nothing.
func Extend(ctx context.Context, create func(Holder) Extension) (Extension, error) {
	k, _ := ctx.Value(leaseClockKey{}).(*leaseClock)
	if k == nil || k.owner == nil {
		return nil, errors.New("client: the context does not belong to the handler of one task; pass the handler's context or one derived from it")
	}
	if k.extension.Load() == nil {
		h := k.owner.holder()
		h.Context, h.Stop = k, k.cancel
		k.extension.CompareAndSwap(nil, new(create(h)))
	}
	return *k.extension.Load(), nil
}

// finishExtension reports whether s is to be sent.
func (k *leaseClock) finishExtension(s *api.Settlement) bool {
	e := k.extension.Load()
	return e == nil || (*e).Finish(s)
}

// failureObserver is an [Extension] that needs a handler's error, of which a settlement has only the text.
type failureObserver interface{ HandlerFailed(context.Context, error) }

// notifyExtension passes on the error of the handler that was given ctx.
func notifyExtension(ctx context.Context, err error) {
	k, _ := ctx.Value(leaseClockKey{}).(*leaseClock)
	if k == nil || k.extension.Load() == nil {
		return
	}
	if observer, ok := (*k.extension.Load()).(failureObserver); ok {
		observer.HandlerFailed(ctx, err)
	}
}
