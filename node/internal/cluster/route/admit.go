package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// This file has the checks that a shard's leader makes before it proposes a command. Most need facts that the shard's
// ledger lacks, such as the lease table or the current rules. The limits of memory and disk space are in admission.go.

// admit validates a command on the leader before it is proposed. A command that claims a lease must
// match the lease table. Rejections for a stale epoch are recorded in the audit log.
func (n *Router) admit(shard uint32, c ledger.Command, nowMillis int64) error {
	d := n.LeaseTable(shard)
	if d == nil {
		return nil
	}
	var id ledger.TaskID
	var agent, verb string
	var epoch uint64
	v := lease.ClaimValid
	switch c := c.(type) {
	case *task.Complete:
		id, agent, epoch, verb = c.ID, c.Agent, c.Epoch, "complete"
		v = n.admitCompletion(d, c, nowMillis)
	case *task.Judged:
		id, agent, epoch, verb = c.ID, c.Agent, c.Epoch, "complete"
		v = n.admitCompletion(d, &c.Complete, nowMillis)
	case *task.JudgedVerification:
		return n.admit(shard, &c.Complete, nowMillis)
	case *task.HandoffAccept:
		if e := n.Policy.BeforeTransfer(c.ID); e != nil {
			return e
		}
	case *task.EndAttempt:
		id, agent, epoch, verb = c.ID, c.Agent, c.Epoch, c.Observed.Verb()
		c.AssignedMillis, c.StartedMillis, c.StolenFrom, v = d.AdmitSettlement(c.ID, c.Agent, c.Epoch, nowMillis)
	case *task.Doubt:
		id, agent, epoch, verb = c.ID, c.Agent, c.Epoch, "unknown"
		_, _, _, v = d.AdmitSettlement(c.ID, c.Agent, c.Epoch, nowMillis)
	case *task.Attach:
		id, agent, epoch, verb = c.ID, c.Agent, c.Epoch, "checkpoint"
		_, v = d.Renew(&lease.RenewRequest{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch}, nowMillis)
		d.Wrote(c.ID, c.Agent)
	case *task.HandoffOffer:
		id, agent, epoch, verb = c.ID, c.Agent, c.Epoch, ledger.VerbHandoffOffered
		c.AssignedMillis, c.StartedMillis, v = d.AdmitOffer(c.ID, c.Agent, c.Epoch, nowMillis)
	case *task.Expire:
		return d.AdmitExpire(c)
	case *task.Retry:
		return n.admitRetry(c.ID)
	case *task.RetryFrom:
		return n.admitRetry(c.ID)
	case *task.MessageSend:
		return n.admitMessage(shard, c)
	case *task.Declare:
		if c.Terms.Self {
			return n.admitAgain(shard, c.ID, c.Spec.Fleet, c.Spec.Key, c.Agent)
		}
		return nil
	case *task.Recall:
		return n.admitRecall(shard, c)
	case *task.RecallForCustomer:
		return n.admitRecall(shard, &c.Recall)
	case *task.Fail:
		id, agent, epoch, verb = c.ID, c.Agent, c.Epoch, "fail"
		c.AssignedMillis, c.StartedMillis, c.StolenFrom, v = d.AdmitSettlement(c.ID, c.Agent, c.Epoch, nowMillis)
	default:
		if claim, name := stepClaim(c); claim != nil {
			id, agent, epoch, verb, v = claim.ID, claim.Agent, claim.Epoch, name, n.admitStep(d, shard, claim, name, nowMillis)
		}
	}
	switch v {
	case lease.ClaimNotLeader, lease.ClaimExpiring: // the retry finds the lease's next state
		return problem.ErrNotLeader
	case lease.ClaimStale:
		return n.rejectStale(d, task.Refused{ID: id, Agent: agent, Epoch: epoch, Verb: verb, Code: ledger.StaleLease})
	}
	return nil
}

func (n *Router) rejectStale(d *lease.Table, c task.Refused) error {
	if d.Predates(c.Epoch) {
		return laterClaim{c}
	}
	n.Refused(c.ID.Shard(), c.ID, c.Agent, c.Epoch, c.Verb)
	return problem.Stale(c.ID, c.Epoch)
}

// laterClaim is the error of admit for an epoch of a later term. Either no leader has granted it, or this node does
// not know yet that it is deposed.
type laterClaim struct{ task.Refused }

func (laterClaim) Error() string { return "the epoch belongs to a later term" }

// rejectIfLeader rejects a claim once the record of that has committed, which proves that this node still leads.
func (n *Router) rejectIfLeader(shard uint32, c task.Refused, ref uint32, done func(raftstore.Result)) {
	n.Store.Propose(shard, []raftstore.Proposal{{Command: c.Append(nil), Done: func(r raftstore.Result) {
		var err error = problem.ErrNotLeader
		if r.Err == nil {
			err = problem.Stale(c.ID, c.Epoch)
		}
		done(raftstore.Result{Err: err, Ref: ref})
	}}})
}

// admitCompletion validates a completion, which may be late, and adds the details of its lease.
func (n *Router) admitCompletion(d *lease.Table, c *task.Complete, nowMillis int64) (v lease.ClaimVerdict) {
	c.AssignedMillis, c.StartedMillis, c.StolenFrom, v = d.AdmitSettlement(c.ID, c.Agent, c.Epoch, nowMillis)
	if v != lease.ClaimStale {
		return v
	}
	late := d.ExpiredInDoubt(c.ID, c.Agent, c.Epoch)
	if m := n.TaskShard(c.ID.Shard()); m != nil && !late {
		m.View(func(t *task.Tasks) { late = t.AcceptsLate(c.ID, c.Agent, c.Epoch) })
	}
	registered := false // deregistration revokes an agent's leases on purpose
	n.Control.View(func(x *control.Control) { _, registered = x.Agent(c.Agent) })
	if !late || !registered {
		return v
	}
	return d.AdmitLate(c.ID, c.Epoch, nowMillis)
}

// admitAgain re-evaluates the compliance rules when an existing intent, found by key or ID, is declared
// again, because it might now be allowed to proceed. It returns an error if the rules cannot be evaluated
// or exclude the agent.
func (n *Router) admitAgain(shard uint32, id ledger.TaskID, fleet, key, agent string) error {
	m := n.TaskShard(shard)
	if m == nil {
		return nil
	}
	var err error
	if key != "" {
		m.View(func(t *task.Tasks) {
			id = t.LiveKey(fleet, key)
			if id.IsZero() && t.Paging().Tasks > 0 { // an unreadable intent must not escape the rules
				_, _, err = t.PeekKey(fleet, key)
			}
		})
	}
	if id.IsZero() {
		return err
	}
	cmds, _, e := n.Policy.BeforeLease(id, agent)
	if e != nil {
		return e
	}
	if len(cmds) > 0 {
		n.Propose(shard, cmds) // these precede the intent in the log
	}
	return nil
}

// admitRetry rejects the retry of an effect that a lost history can have performed, until the shard has the format
// that verifies it first.
func (n *Router) admitRetry(id ledger.TaskID) error {
	m := n.TaskShard(id.Shard())
	if m == nil || n.FormatOf(id.Shard()) >= ledger.Format4 {
		return nil
	}
	var lostUntil int64
	m.View(func(t *task.Tasks) { lostUntil = t.LostUntilMillis() })
	t, found, err := m.Peek(id)
	if !found || t.Spec.Guarantee != ledger.ExactlyOnce || t.CreatedMillis > lostUntil {
		return err
	}
	e := problem.UpgradeNotFinished("")
	e.Detail, e.Retry = "the effect may have run in lost history, and verifying that needs ledger format 4", api.RetryNo
	return e.WithHint("finish the upgrade, with `quorate cluster format --release` if the format is held, and retry the task again")
}

// admitMessage rejects a message to a full inbox before it is proposed.
func (n *Router) admitMessage(shard uint32, c *task.MessageSend) (err error) {
	if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) {
			if o := t.MailboxRoom(c); o.Code != ledger.OK {
				err = problem.RefusedMessage(o)
			}
		})
	}
	return err
}

// admitStep validates the claim of a step command against the lease table.
func (n *Router) admitStep(d *lease.Table, shard uint32, c *task.Claim, verb string, nowMillis int64) lease.ClaimVerdict {
	v := d.AdmitStep(c.ID, c.Agent, c.Epoch, nowMillis)
	if v == lease.ClaimStale && n.repeatsSuspension(shard, c, verb) {
		return lease.ClaimValid
	}
	return v
}

// stepClaim returns the lease and the verb of a holder's step command, or nil for any other command.
func stepClaim(c ledger.Command) (*task.Claim, string) {
	switch c := c.(type) {
	case *task.SaveSteps:
		return &c.Claim, ledger.VerbStep
	case *task.RecordRequests:
		return &c.Claim, ledger.VerbStep
	case *task.SetRevision:
		return &c.Claim, ledger.VerbStep
	case *task.FilePart:
		return &c.Claim, ledger.VerbStep
	case *task.Continue:
		return &c.Claim, ledger.VerbSuspend
	case *task.Suspend:
		return &c.Claim, ledger.VerbSuspend
	}
	return nil, ""
}

// repeatsSuspension reports whether a stale claim belongs to a Suspend that was already applied.
func (n *Router) repeatsSuspension(shard uint32, c *task.Claim, verb string) (repeats bool) {
	if m := n.TaskShard(shard); m != nil && verb == ledger.VerbSuspend {
		m.View(func(t *task.Tasks) { repeats = t.EndedBy(c) })
	}
	return repeats
}

func (n *Router) admitRecall(shard uint32, c *task.Recall) error {
	if c.Agent == "" {
		return nil
	}
	return n.admitAgain(shard, ledger.TaskID{}, c.Fleet, c.Key, c.Agent)
}
