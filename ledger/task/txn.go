package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Hook describes a task that the ledger creates to verify, roll back or check another task. A hook
// task runs at_least_once with its own idempotency key.
type Hook struct {
	Action, Target string // empty: no hook
	Input          []byte // JSON input of the hook task
	MaxRetries     uint32
	LeaseMillis    int64 // 0: same as the original task
}

// Declared reports whether the hook is set.
func (h *Hook) Declared() bool { return h.Action != "" }

func (h *Hook) flawed() bool {
	return (h.Action == "") != (h.Target == "") || max(len(h.Action), len(h.Target)) > wire.MaxNameBytes || h.LeaseMillis < 0
}

const minHookBytes = 5

func (h *Hook) append(dst []byte) []byte {
	dst = wire.AppendBytes(wire.AppendString(wire.AppendString(dst, h.Action), h.Target), h.Input)
	return wire.AppendInt(wire.AppendUint(dst, uint64(h.MaxRetries)), h.LeaseMillis)
}

func (h *Hook) read(r *wire.Reader) {
	h.Action, h.Target, h.Input = r.Str(), r.Str(), wire.Clone(r.View())
	h.MaxRetries, h.LeaseMillis = r.Uint32(), r.Int()
}

// Terms are a declared task's approval, verification and rollback requirements. They are immutable,
// except that a [Hold] updates Approvers, Rule and Pack, and a [Tighten] also Gate.
type Terms struct {
	Self           bool     // performed by the declaring agent, never scheduled
	Approvers      uint32   // number of distinct approvals required
	Allowed        []string // allowed approvers; empty: anyone except the submitter and the agent
	Rule, Pack     string   // the rule that decided on approval, and its pack version
	SkipDependents bool     // a failed dependency cancels this task, instead of failing it
	Verify         Hook
	Rollback       Hook
	OnUnknown      bool   // roll back if the outcome cannot be determined
	OnFailure      bool   // roll back if the last attempt fails
	OnFailureAll   bool   // roll back the whole session if the last attempt fails
	Snapshot       []byte // the target's prior state, as JSON; passed to the rollback
	Regulations    []string
	Classification string
	Gate           []byte // quality gate for the result, as JSON; empty: none
	Verifier       string // the person who resolves an unknown outcome; since format 3
	AttemptMillis  int64  // time limit of one attempt, 0 for none; since format 3

	Limit *LimitRef // the concurrency or rate limit; nil: none; since format 3
	Salt  [16]byte  // random; makes the digests in the task's records unguessable; zero: none; since format 3

	ToolCall ToolCall // since format 7
}

const (
	termsSelf = 1 << iota
	termsSkip
	termsOnUnknown
	termsOnFailure
	termsOnFailureAll
	termsLimit    // a LimitRef follows
	termsSalt     // the salt follows
	termsToolCall // its kind follows
	termsFlagsEnd
)

const (
	termsVersion      = 1
	termsVersionGated = 2
	termsVersion3     = 3
)

// Append writes the terms' encoding: version u8, flags u8, approvers, allowed
// (count and text each), rule, pack (text), the two hooks (action, target:
// text, input: byte string, max_retries, lease_ms), snapshot (byte string),
// regulations (as allowed), classification (text), and in version 2 the gate
// (byte string). Version 3 has the gate, the verifier (text), attempt_ms and, if flagged, the limit and the salt.
// The kind of a tool call (u8) follows in any version, if flagged.
func (m *Terms) Append(dst []byte) []byte {
	var flags uint8
	for i, on := range []bool{m.Self, m.SkipDependents, m.OnUnknown, m.OnFailure, m.OnFailureAll, m.Limit != nil, m.Salt != [16]byte{}, m.ToolCall != NoToolCall} {
		if on {
			flags |= 1 << i
		}
	}
	version := m.Format() // each format added one version
	dst = wire.AppendUint(append(dst, version, flags), uint64(m.Approvers))
	dst = wire.AppendStrings(dst, m.Allowed)
	dst = wire.AppendString(wire.AppendString(dst, m.Rule), m.Pack)
	dst = m.Rollback.append(m.Verify.append(dst))
	dst = wire.AppendBytes(dst, m.Snapshot)
	dst = wire.AppendString(wire.AppendStrings(dst, m.Regulations), m.Classification)
	if version >= termsVersionGated {
		dst = wire.AppendBytes(dst, m.Gate)
	}
	if version >= termsVersion3 {
		dst = wire.AppendInt(wire.AppendString(dst, m.Verifier), m.AttemptMillis)
	}
	if m.Limit != nil {
		dst = m.Limit.append(dst)
	}
	if flags&termsSalt != 0 {
		dst = append(dst, m.Salt[:]...)
	}
	if flags&termsToolCall != 0 {
		dst = append(dst, uint8(m.ToolCall))
	}
	return dst
}

func (m *Terms) read(r *wire.Reader) {
	version := r.U8()
	if r.Err == nil && (version < termsVersion || version > termsVersion3) {
		r.Fail(fmt.Sprintf("terms version %d is not known", version))
	}
	flags := r.U8()
	m.Self, m.SkipDependents = flags&termsSelf != 0, flags&termsSkip != 0
	m.OnUnknown, m.OnFailure, m.OnFailureAll = flags&termsOnUnknown != 0, flags&termsOnFailure != 0, flags&termsOnFailureAll != 0
	m.Approvers, m.Allowed = r.Uint32(), wire.ReadStrings(r)
	m.Rule, m.Pack = r.Str(), r.Str()
	m.Verify.read(r)
	m.Rollback.read(r)
	m.Snapshot = wire.Clone(r.View())
	m.Regulations, m.Classification = wire.ReadStrings(r), r.Str()
	if version >= termsVersionGated {
		m.Gate = wire.Clone(r.View())
	}
	if version >= termsVersion3 {
		m.Verifier, m.AttemptMillis = r.Str(), r.Int()
	}
	if flags&termsLimit != 0 {
		m.Limit = readLimitRef(r)
	}
	if flags&termsSalt != 0 {
		if r.Fixed(m.Salt[:]); r.Err == nil && m.Salt == ([16]byte{}) {
			r.Fail("the salt is empty")
		}
	}
	if flags&termsToolCall != 0 {
		m.ToolCall = ToolCall(r.U8())
		if m.ToolCall != ToolCallWithoutTask && m.ToolCall != ToolCallOfTask {
			r.Fail("unknown kind of tool call")
		}
	}
	if r.Err == nil && m.Format() != version {
		r.Fail("the terms lack the fields of their version")
	}
}

// Role is the purpose of a task that the ledger created.
type Role uint8

// The roles. Submitted tasks have RoleNone.
const (
	RoleNone     Role = iota
	RoleVerify        // determines whether another task's effect happened
	RoleRollback      // undoes another task's effect
	RoleSaga          // undoes the steps of a session, one at a time
	RoleCheck         // evaluates another task's result
	roleEnd
)

// Approval records one person's approval.
type Approval struct {
	By     string
	Millis int64
}

// Saved is a task checkpoint: progress that a holder saved for the next holder.
type Saved struct {
	Version uint64 // strictly increasing per task; 0: nothing is saved
	Epoch   uint64 // epoch of the lease that saved it
	Agent   string
	Millis  int64
	State   []byte // JSON
}

// Txn is a task's transactional state: terms, approvals, dependencies, hooks and handoffs. Plain
// tasks have none.
type Txn struct {
	Terms            Terms
	Approvals        []Approval     // a check task first lists the authors of the result, which may not run it
	ApproverCreators []string       // see Principal.Creators; since format 4
	Waits            []shard.TaskID // dependencies not yet known to have finished
	Watchers         []shard.TaskID // tasks that depend on this one
	Node             string         // node that the holder of the replicated lease is connected to
	Instance         string         // the holder's process
	Leased           int64          // grant time of the lease
	Role             Role
	Of               shard.TaskID // for a hook task: the original task
	Verify           shard.TaskID // latest verify task
	Rollback         shard.TaskID // latest rollback task
	Check            shard.TaskID // latest check task
	Checks           []Hook       // checks still to run after Check
	Saga             shard.TaskID // the saga that is rolling this task back
	Steps            []shard.TaskID
	Next             uint32 // for a saga: index of the current step; for a check task: number of authors minus one
	Rounds           uint32 // number of hook tasks created
	Asked            bool   // verification of the current unknown outcome has started
	Cancel           bool   // cancelled while running; do not retry if the effect did not happen
	Undo             bool   // roll back on completion
	Stuck            bool   // the rollback failed and awaits manual resolution
	Redelivered      bool   // a repeated request was answered with the current lease; since format 7
	Slot             Slot   // zero unless Terms.Limit is set
	Saved            Saved
	Snapshot         []byte // attached by the holder; overrides Terms.Snapshot

	Handoffs   []Handoff // oldest first
	HeldMillis int64     // lease duration for a person; 0: the task's own
	Inquiry    Inquiry   // set while the outcome is unknown

	ToolRequests []shard.TaskID // see [NoteToolRequest]; read-only; since format 7
}

const txnVersion = 1

const (
	txnAsked = 1 << iota
	txnCancel
	txnUndo
	txnStuck
	txnInquiry  // an Inquiry follows the snapshot
	txnCreators // the ApproverCreators follow that
	txnRedelivered
	txnToolRequests // they follow the creators
	txnFlagsEnd
)

// Each set of flags must fit in one byte. Both are full.
const _, _ uint8 = termsFlagsEnd - 1, txnFlagsEnd - 1

// append appends the row encoding: version u8, role u8, flags u8, terms, the slot if they have a limit, approvals (count, then
// name and time), waits and watchers (count, then 16 bytes each), node, instance, leased at, of,
// verify, rollback and saga (16 bytes each), steps, next, rounds, saved (version, epoch, agent,
// time, state), snapshot, and the inquiry if flagged. Version 2 adds the handoffs. Version 3 adds
// the check (16 bytes), the remaining checks and any handoffs.
func (x *Txn) append(dst []byte) []byte {
	var flags uint8
	for i, on := range []bool{x.Asked, x.Cancel, x.Undo, x.Stuck, x.Inquiry != Inquiry{}, len(x.ApproverCreators) > 0, x.Redelivered, len(x.ToolRequests) > 0} {
		if on {
			flags |= 1 << i
		}
	}
	version := uint8(txnVersion)
	if len(x.Handoffs) > 0 {
		version = txnVersionHandoffs
	}
	if !x.Check.IsZero() {
		version = txnVersionCheck
	}
	dst = x.Terms.Append(append(dst, version, uint8(x.Role), flags))
	if x.Terms.Limit != nil {
		dst = x.Slot.append(dst)
	}
	dst = wire.AppendUint(dst, uint64(len(x.Approvals)))
	for i := range x.Approvals {
		dst = wire.AppendInt(wire.AppendString(dst, x.Approvals[i].By), x.Approvals[i].Millis)
	}
	dst = wire.AppendIDs(wire.AppendIDs(dst, x.Waits), x.Watchers)
	dst = wire.AppendInt(wire.AppendString(wire.AppendString(dst, x.Node), x.Instance), x.Leased)
	for _, id := range []*shard.TaskID{&x.Of, &x.Verify, &x.Rollback, &x.Saga} {
		dst = append(dst, id[:]...)
	}
	dst = wire.AppendUint(wire.AppendUint(wire.AppendIDs(dst, x.Steps), uint64(x.Next)), uint64(x.Rounds))
	dst = wire.AppendUint(wire.AppendUint(dst, x.Saved.Version), x.Saved.Epoch)
	dst = wire.AppendInt(wire.AppendString(dst, x.Saved.Agent), x.Saved.Millis)
	dst = wire.AppendBytes(wire.AppendBytes(dst, x.Saved.State), x.Snapshot)
	if flags&txnInquiry != 0 {
		dst = x.Inquiry.append(dst)
	}
	if flags&txnCreators != 0 {
		dst = wire.AppendStrings(dst, x.ApproverCreators)
	}
	if flags&txnToolRequests != 0 {
		dst = wire.AppendIDs(dst, x.ToolRequests)
	}
	if version == txnVersionCheck {
		dst = wire.AppendBool(appendHooks(append(dst, x.Check[:]...), x.Checks), len(x.Handoffs) > 0)
	}
	if len(x.Handoffs) > 0 {
		dst = x.appendHandoffs(dst)
	}
	return dst
}

// decodeTxn decodes b, which must hold exactly one Txn. The result does not alias b.
func decodeTxn(b []byte) (*Txn, error) {
	r := wire.NewReader(b)
	x := new(Txn)
	version := r.U8()
	if r.Err == nil && (version < txnVersion || version > txnVersionCheck) {
		r.Fail(fmt.Sprintf("transaction version %d is not known", version))
	}
	x.Role = Role(r.U8())
	flags := r.U8()
	if x.Role >= roleEnd {
		r.Fail("unknown role of a transaction")
	}
	x.Asked, x.Cancel, x.Undo, x.Stuck = flags&txnAsked != 0, flags&txnCancel != 0, flags&txnUndo != 0, flags&txnStuck != 0
	x.Redelivered = flags&txnRedelivered != 0
	if x.Terms.read(&r); x.Terms.Limit != nil {
		x.Slot = readSlot(&r)
	}
	if n := r.Count(2); n > 0 {
		x.Approvals = make([]Approval, n)
	}
	for i := range x.Approvals {
		x.Approvals[i] = Approval{By: r.Str(), Millis: r.Int()}
	}
	x.Waits, x.Watchers = wire.ReadIDs[shard.TaskID](&r), wire.ReadIDs[shard.TaskID](&r)
	x.Node, x.Instance, x.Leased = r.Str(), r.Str(), r.Int()
	for _, id := range []*shard.TaskID{&x.Of, &x.Verify, &x.Rollback, &x.Saga} {
		r.Fixed(id[:])
	}
	x.Steps, x.Next, x.Rounds = wire.ReadIDs[shard.TaskID](&r), r.Uint32(), r.Uint32()
	x.Saved.Version, x.Saved.Epoch, x.Saved.Agent, x.Saved.Millis = r.Uint(), r.Uint(), r.Str(), r.Int()
	x.Saved.State, x.Snapshot = wire.Clone(r.View()), wire.Clone(r.View())
	if flags&txnInquiry != 0 {
		x.Inquiry.read(&r)
	}
	if flags&txnCreators != 0 {
		if x.ApproverCreators = wire.ReadStrings(&r); len(x.ApproverCreators) == 0 {
			r.Fail("no creators")
		}
	}
	if flags&txnToolRequests != 0 {
		x.ToolRequests = wire.ReadIDs[shard.TaskID](&r)
		if len(x.ToolRequests) == 0 {
			r.Fail("no tool requests")
		}
	}
	handed := version == txnVersionHandoffs
	if version == txnVersionCheck {
		if r.Fixed(x.Check[:]); r.Err == nil && x.Check.IsZero() {
			r.Fail("a check has no ID")
		}
		x.Checks, handed = readHooks(&r), r.Bool()
	}
	if handed {
		x.readHandoffs(&r)
	}
	if err := r.End(); err != nil {
		return nil, err
	}
	return x, nil
}

// copy returns a copy that later calls to Apply do not modify.
func (x *Txn) copy() *Txn {
	if x == nil {
		return nil
	}
	c := *x
	c.Approvals = append([]Approval(nil), x.Approvals...)
	c.Waits, c.Watchers = append([]shard.TaskID(nil), x.Waits...), append([]shard.TaskID(nil), x.Watchers...)
	c.Handoffs = append([]Handoff(nil), x.Handoffs...)
	return &c
}

const kindDeclare wire.Kind = 10
