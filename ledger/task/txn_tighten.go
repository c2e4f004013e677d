package task

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// MaxChainedChecks replaces [MaxChecks] since format 3.
const MaxChainedChecks = 64

// Tighten applies rules and gates that an unfinished task did not meet when it was created. Unlike
// [Hold], it also applies to a plain task and to a check task. Since format 3.
type Tighten struct {
	ID         shard.TaskID
	Approvers  uint32 // as in Hold; 0: unchanged
	Rule, Pack string
	Epoch      uint64 // with Approvers: the last epoch that the shard leader issued from memory
	Gate       []byte // replaces the task's gate; empty: unchanged
}

func (t *Tasks) tighten(c *Tighten) shard.Outcome {
	if (c.Approvers == 0) == (len(c.Gate) == 0) || c.Approvers > MaxApprovers || len(c.Gate) > MaxGateBytes || max(len(c.Rule), len(c.Pack)) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: fmt.Sprintf("either 1 to %d approvers or a gate is required, within the size limits", MaxApprovers)}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.state.Terminal():
		return e.outcome(shard.NotDue, false)
	case e.x == nil:
		e.x = new(Txn)
		t.touch(i, e)
	}
	if c.Approvers > 0 {
		if e.state == shard.StateReady && !e.logged() && int(c.Approvers) > len(e.x.Consents()) {
			e.epoch = max(e.epoch, c.Epoch) // the ledger issues this task's epochs from now on
		}
		return t.hold(&Hold{ID: c.ID, Approvers: c.Approvers, Rule: c.Rule, Pack: c.Pack})
	}
	if string(e.x.Terms.Gate) == string(c.Gate) {
		return e.outcome(shard.OK, true)
	}
	e.x.Terms.Gate = wire.Clone(c.Gate)
	t.touch(i, e)
	t.rec = shard.Record{Verb: shard.VerbHold, Detail: "a quality gate applies", ParamsDigest: wire.Digest(c.Gate)}
	t.record(e, e.state, e.state)
	return e.outcome(shard.OK, false)
}

// Consents returns the approvals that people gave. For a check task, it omits the entries of
// Approvals that name the authors of the result. x may be nil.
func (x *Txn) Consents() []Approval {
	switch {
	case x == nil:
		return nil
	case x.Role == RoleCheck:
		return x.Approvals[min(1+int(x.Next), len(x.Approvals)):]
	}
	return x.Approvals
}

// approvals returns the number of approvals that count towards the task's required number.
func (t *Tasks) approvals(x *Txn) int {
	if t.journal.Rules >= shard.Format3 {
		return len(x.Consents())
	}
	return len(x.Approvals)
}

// authors returns the agents that may not check e's result: its last holder and, since format 3,
// the agents that handed it over and the verifier that reported the result. Format 4 adds its other authors.
func (t *Tasks) authors(e *entry, check *Hook) []Approval {
	list := []Approval{{By: e.agent, Millis: t.now}}
	if t.journal.Rules < shard.Format3 {
		return list
	}
	for i := range e.x.Handoffs {
		if h := &e.x.Handoffs[i]; h.State == HandoffAccepted {
			list = append(list, Approval{By: h.From, Millis: t.now})
		}
	}
	for _, agent := range t.barredAuthors(e, check) {
		if a := (Approval{By: agent, Millis: t.now}); !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	if !e.x.Verify.IsZero() {
		if _, v := t.find(e.x.Verify); v != nil && v.state == shard.StateCompleted {
			if _, happened := VerifiedResult(t.resultOf(v)); happened {
				list = append(list, Approval{By: v.agent, Millis: t.now})
			}
		}
	}
	return list
}

// VerifiedResult parses a verify task's result. It reports whether the effect happened, and
// returns the result that the verifier found for it.
func VerifiedResult(answer []byte) (result []byte, happened bool) {
	says, result := parseVerifyResult(answer)
	return result, says == verdictYes
}

// JudgedVerification completes a verify task that reports the result of a task with a gate. It
// carries that gate's verdict on the reported result. Since format 3.
//
//codec:text Reason
type JudgedVerification struct {
	Complete
	Passed bool
	Reason string
	By     string
	Checks []Hook
}

// reportsGated reports whether answer, as the result of task v, would complete a task with a gate.
func (t *Tasks) reportsGated(v *entry, answer []byte) bool {
	if v.x.Role != RoleVerify || t.journal.Rules < shard.Format3 {
		return false
	}
	_, e := t.find(v.x.Of)
	_, happened := VerifiedResult(answer)
	return happened && e != nil && e.gated() && e.state == shard.StateUnknown && e.x.Verify == v.id && !e.x.Inquiry.Happened
}

func (t *Tasks) judgedVerification(c *JudgedVerification) shard.Outcome {
	if t.invalidVerdict((*Judged)(c)) {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason or a name is too long, or the checks are invalid"}
	}
	k, v, o := t.checkClaim(c.ID, claim{verb: shard.VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: endCompleted, result: c.Result})
	switch {
	case v == nil:
		return o
	case v.x == nil || v.x.Role != RoleVerify:
		return v.outcome(shard.BadState, false)
	}
	gated := t.reportsGated(v, c.Result)
	if o = t.completed(k, v, &c.Complete); !gated {
		return o
	}
	i, e := t.find(v.x.Of)
	result, _ := VerifiedResult(c.Result)
	t.rec = shard.Record{Verb: shard.VerbVerified, Agent: c.Agent, Epoch: e.epoch, Detail: v.id.String() + " says " + verdictYes.String(), ResultDigest: wire.Digest(result)}
	if c.Passed && len(c.Checks) == 0 {
		t.rec.Detail = wire.Cut(t.rec.Detail+", passed "+c.By, wire.MaxDetailBytes)
		t.happened(i, e, result)
		return o
	}
	t.setResult(e, wire.Clone(result))
	e.clearError()
	e.notBefore = 0
	t.rec.Agent, t.rec.Actor = e.agent, c.Agent
	if !c.Passed {
		t.rec.Detail = wire.Cut(t.rec.Detail+", "+wire.RefusalDetail(c.By, t.errorDetail(c.Reason)), wire.MaxDetailBytes)
		t.gateFailed(i, e, c.Reason, true)
		return o
	}
	t.rec.Detail += ", "
	t.knownToHaveHappened(e)
	t.check(i, e, c.Checks)
	return o
}
