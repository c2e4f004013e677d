package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	leaseSeconds = 60 // long enough for the next control leader to take over
	renewEvery   = 15 * time.Second
)

// Reasons for which an attempt is interrupted.
var (
	errHandedOver = errors.New("another node continues the attempt")
	errRevoked    = errors.New("the task was taken from the remote agent")
	errTimeLimit  = errors.New("attempt_timeout: the remote agent did not finish in time")
)

// Phases of an attempt. An attempt is not handed over to the next leader while it is sending a message,
// because only this node can receive the response.
const (
	phaseFollowing = iota
	phaseSending
	phaseHandedOver
)

// attempt is one lease held on behalf of a remote agent. Other goroutines may access only the atomic fields
// (phase and kept) and the fields that newAttempt sets.
type attempt struct {
	*Worker
	lease        api.Lease
	once         bool      // the task's guarantee is exactly_once
	unverifiable bool      // it is exactly_once, and has no verifier
	automatic    bool      // the task is exactly_once, and a hook rather than a person resolves an unknown outcome
	limit        time.Time // deadline from the attempt timeout; zero if there is none
	phase        atomic.Int32
	kept         atomic.Bool // this node lost leadership while sending, so it kept the attempt

	client       *Client // client of the agent that received the last message
	at           delivery
	version      uint64 // checkpoint version
	resumed      bool   // the checkpoint was saved under this lease
	lastProgress []byte // the last progress report
	failure      replyFailure
	ownContexts  bool // the agent has rejected a context ID that it did not create
}

func (w *Worker) newAttempt(t *api.Task, l *api.Lease) *attempt {
	a := &attempt{Worker: w, lease: *l, once: api.ExactlyOnce(t.Guarantee)}
	a.unverifiable = a.once && len(t.Verify) == 0
	a.lease.LeaseSeconds = t.LeaseSeconds
	a.automatic = a.once && (spec.NamesTask(t.Verify) || spec.NamesTask(t.Rollback))
	if t.AttemptTimeoutSeconds > 0 { // after a takeover this limit is too late, but the shard leader enforces the original one
		a.limit = time.Now().Add(time.Duration(t.AttemptTimeoutSeconds * float64(time.Second)))
	}
	return a
}

// repeatable reports whether a message may be sent twice within the attempt.
func (a *attempt) repeatable() bool { return !a.once && a.lease.Guarantee != "best_effort" }

func (a *attempt) claim(progress json.RawMessage) api.Claim {
	return api.Claim{AgentID: a.Client.agent, Epoch: a.lease.Epoch, Progress: progress, LeaseSeconds: leaseSeconds}
}

// run performs the attempt and reports its outcome. [Worker.Run] describes the two contexts.
func (a *attempt) run(node, leading context.Context) {
	node = api.WithTracestate(api.WithTraceparent(node, a.lease.Traceparent), a.lease.Tracestate)
	var watchers contain.Group
	defer watchers.Wait()
	ctx, stop := context.WithCancelCause(node)
	defer stop(nil)
	watchers.Go(func() { stop(contain.Call(a.Logger, "remote agent lease", func() error { return a.keepLease(ctx) })) })
	watchers.Go(func() { a.handOver(ctx, leading, stop) })
	work := ctx
	if !a.limit.IsZero() {
		var cancel context.CancelFunc
		work, cancel = context.WithDeadlineCause(ctx, a.limit, errTimeLimit)
		defer cancel()
	}
	var s api.Settlement
	err := contain.Call(a.Logger, "remote agent", func() (err error) {
		for {
			if err = retry(work, func() error { return a.load(work) }); err == nil {
				s, err = a.perform(work)
			}
			if err == nil || work.Err() != nil || problem.From(err).Code != "checkpoint_stale" {
				return err
			}
			a.phase.CompareAndSwap(phaseSending, phaseFollowing) // another node saved first
			route.Sleep(work, time.Second)
		}
	})
	switch cause := cmp.Or(context.Cause(work), err); {
	case cause == nil, s.Verdict == api.VerdictComplete, s.NotDone:
	case node.Err() != nil, errors.Is(cause, errHandedOver) && !a.removed():
		return
	default:
		if s = a.abort(node, cause); !a.once && errors.Is(cause, errRevoked) {
			return
		}
	}
	a.settle(node, s)
}

// keepLease keeps renewing the lease. When the lease is lost, keepLease returns the reason.
func (a *attempt) keepLease(ctx context.Context) error {
	var seen api.Task
	for ctx.Err() == nil {
		_, renewErr := a.Cluster.Renew(ctx, a.lease.TaskID, a.claim(nil))
		wait := renewEvery
		if renewErr != nil {
			wait, seen = time.Second, api.Task{} // read the task at once
		}
		t, err := a.Cluster.Follow(ctx, a.lease.TaskID, seen, wait)
		switch {
		case refused(err), err == nil && t.CompletedAt != nil:
			return errRevoked
		case err != nil:
		case t.State == "unknown" && t.Epoch == a.lease.Epoch && a.kept.Load():
			// Keep waiting for the response: only this node can learn the outcome, and the next leader cannot.
		case !refused(renewErr) && t.Epoch <= a.lease.Epoch:
		case t.State == "unknown" || t.State == "rolling_back" || cause.AttemptTimeout.Matches(t.CauseCode, t.LastError):
			return errRevoked
		default:
			return errHandedOver // the next attempt follows the same remote task
		}
		if seen = t; err != nil || renewErr != nil {
			route.Sleep(ctx, time.Second)
		}
	}
	return nil
}

// handOver interrupts the attempt when this node stops acting for the agent.
func (a *attempt) handOver(ctx, leading context.Context, stop context.CancelCauseFunc) {
	select {
	case <-ctx.Done():
		return
	case <-leading.Done():
	}
	switch {
	case a.removed():
		stop(errRevoked)
	case a.phase.CompareAndSwap(phaseFollowing, phaseHandedOver):
		stop(errHandedOver)
	default:
		a.kept.Store(true)
	}
}

func (a *attempt) removed() bool {
	c, err := a.Lookup(a.Client.agent)
	return c == nil && err == nil
}

// abort asks the agent to cancel the remote task and returns the resulting settlement.
func (a *attempt) abort(ctx context.Context, cause error) api.Settlement {
	s := a.unknown(cause)
	if !a.at.Sent {
		return s
	}
	ctx, cancel := context.WithTimeout(ctx, slowestPoll)
	defer cancel()
	_ = contain.Run(a.Logger, "remote agent", func() {
		id := a.at.Task
		if id == "" {
			if id, _ = a.client.find(ctx, contextAt(&a.lease, a.at.N)); id == "" {
				return
			}
		}
		a.client.cancel(ctx, id)
		if t, err := a.client.get(ctx, id); err == nil && t.state == a2awire.StateCompleted {
			s = api.Settlement{Verdict: api.VerdictComplete, Result: t.result}
		}
	})
	return s
}

// settle reports s to the cluster. If the cluster rejects the result, the attempt ends with that
// error.
func (a *attempt) settle(ctx context.Context, s api.Settlement) {
	s.TaskID, s.Epoch = a.lease.TaskID, a.lease.Epoch
	err := retry(ctx, func() error {
		out, err := a.Cluster.Settle(ctx, a.Client.agent, []api.Settlement{s})
		if err == nil && out[0].Error != nil {
			return out[0].Error
		}
		return err
	})
	if !refused(err) {
		return
	}
	switch e := problem.From(err); { // its detail may quote the result, so the log gets only the code
	case e.Code == "stale_lease" || len(s.Result) == 0:
		a.Logger.Warn("the outcome of a remote task was refused", "layer", "L5", "agent", a.Client.agent, "task", s.TaskID, "verdict", s.Verdict, "code", e.Code)
	case s.Verdict == api.VerdictComplete:
		s = a.unknown(fmt.Errorf("the remote agent completed the task, but its result was refused: %s: %s; have it return a URL, or raise --max-payload", e.Code, e.Detail))
		s.NoRetry, s.RetryAfterSeconds = true, 0
		a.Logger.Warn("the result of a remote task was refused", "layer", "L5", "agent", a.Client.agent, "task", a.lease.TaskID, "remote_task", a.at.Task, "code", e.Code)
		a.settle(ctx, s)
	default:
		s.Result, s.Error = nil, s.Error+" (result omitted: "+e.Detail+")"
		a.settle(ctx, s)
	}
}

// load reads the task's checkpoint.
func (a *attempt) load(ctx context.Context) error {
	t, err := a.Cluster.Task(ctx, a.lease.TaskID, 0)
	if err != nil {
		return err
	}
	a.client, a.at, a.resumed = a.Client, delivery{}, false
	c := t.Checkpoint
	if c == nil {
		return nil
	}
	a.version = c.Version
	if c.AgentID != a.Client.agent {
		if writer, err := a.Lookup(c.AgentID); writer == nil {
			a.at.N = int(c.Version) // an ordinary worker saved this checkpoint; its version exceeds every earlier N
			return err
		}
	}
	_ = json.Unmarshal(c.State, &a.at) // ignore errors: an ordinary worker that once had this agent ID may have saved any state
	a.resumed = c.Epoch >= a.lease.Epoch
	recipient := cmp.Or(a.at.Agent, c.AgentID)
	if !a.at.Sent || recipient == a.Client.agent {
		return nil
	}
	if a.once { // the effect may still be running at the other remote agent
		if other, err := a.Lookup(recipient); other != nil || err != nil {
			a.client = cmp.Or(other, a.client)
			return err
		}
	}
	a.at = delivery{N: a.at.N + 1, Reply: a.at.Reply}
	return nil
}

// save replaces the task's checkpoint, unless another node has changed it since this attempt read it.
func (a *attempt) save(ctx context.Context, d delivery) error {
	d.Agent, d.Writer, d.Reply = a.client.agent, rand.Text(), a.at.Reply
	r := api.SaveRequest{AgentID: a.Client.agent, Epoch: a.lease.Epoch, Version: a.version + 1, State: encode(d)}
	err := retry(ctx, func() error {
		_, err := a.Cluster.Save(ctx, a.lease.TaskID, r, false)
		return err
	})
	if err == nil {
		a.at, a.version, a.resumed = d, r.Version, true
	} else if d.Task != "" {
		a.at = d // so that abort can cancel the remote task
	}
	return err
}

// progress reports the remote task's status as the task's progress.
func (a *attempt) progress(ctx context.Context, t *remoteTask) {
	var b []byte
	for limit := len(t.text); b == nil || len(b) > api.MaxProgressBytes; limit /= 2 {
		if says := spec.Abbreviate(t.text, limit); t.interrupted() {
			b = encode(a2awire.InputRequest{Question: cmp.Or(says, t.state)})
		} else {
			b = encode(map[string]string{"state": t.state, "says": says})
		}
	}
	if bytes.Equal(b, a.lastProgress) {
		return
	}
	if _, err := a.Cluster.Progress(ctx, a.lease.TaskID, a.claim(b)); err == nil {
		a.lastProgress = b
	}
}
