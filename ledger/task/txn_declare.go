package task

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Declare is a Submit with [Terms]. If Terms.Self is set, the declaring agent performs the task and
// gets the lease as soon as the task is ready. Repeating the declaration returns the task's current
// state.
type Declare struct {
	ID          shard.TaskID
	RequestHash [32]byte
	Spec        Spec
	Terms       Terms
	Agent       string // the declaring agent, if Terms.Self
	Node        string // node that the agent is connected to
	Instance    string // the agent's process; optional
}

func (c *Declare) CommandKind() wire.Kind {
	switch c.Terms.Format() {
	case shard.Format3:
		return kindDeclareFormat3
	case shard.Format2:
		return kindDeclareGated
	}
	return kindDeclare
}

// Append implements Command.
func (c *Declare) Append(dst []byte) []byte {
	dst = append(wire.AppendHead(dst, c.CommandKind()), c.ID[:]...)
	dst = append(dst, c.RequestHash[:]...)
	dst = c.Terms.Append(c.Spec.Append(dst))
	return wire.AppendString(wire.AppendString(wire.AppendString(dst, c.Agent), c.Node), c.Instance)
}

func (c *Declare) read(r *wire.Reader) {
	var v specView
	r.Fixed(c.ID[:])
	r.Fixed(c.RequestHash[:])
	if v.read(r); r.Err == nil {
		c.Spec = v.spec(r.Alias)
	}
	c.readTerms(r)
}

// readTerms reads the fields after the spec. Terms that need a newer format use a separate command
// kind, which shards on an older format reject.
func (c *Declare) readTerms(r *wire.Reader) {
	c.Terms.read(r)
	if r.Err == nil && c.CommandKind() != wire.Kind(r.Data[1]) {
		r.Fail("the terms belong to another command")
	}
	c.Agent, c.Node, c.Instance = r.Str(), r.Str(), r.Str()
}

// Lease assigns a ready declared task to an agent. It is committed before the agent is notified.
// The ledger assigns the epoch.
type Lease struct {
	ID                    shard.TaskID
	Agent, Node, Instance string
}

// Release revokes a replicated lease that is known not to have reached its agent. It does not count
// as an attempt. Since format 7, it makes an effect unknown if a repeated request has got the same lease.
type Release struct {
	ID    shard.TaskID
	Agent string
	Epoch uint64
}

// Attach saves a task checkpoint, or a snapshot of the target's state before the effect.
type Attach struct {
	ID       shard.TaskID
	Agent    string
	Epoch    uint64
	Snapshot bool
	Version  uint64 // checkpoint version; 0: the next one
	State    []byte // JSON
	Node     string
}

// Limits for [Terms].
const (
	MaxAfter           = 64                  // dependencies per task
	MaxApprovers       = 16                  // required approvals
	MaxAllowed         = 64                  // people allowed to approve
	MaxRegulations     = wire.MaxRegulations // regulation references
	MaxSnapshotBytes   = 64 << 10            // snapshot of the target's prior state
	MaxCheckpointBytes = 256 << 10           // task checkpoint
	maxWatchers        = 10_000              // dependents per task
)

// EpochTermShift is the bit position of the raft term in an epoch. It allows 2^20 leases per task
// and term, and 2^33 terms within the 53 bits that JSON numbers represent exactly.
const EpochTermShift = 20

// DeclareHash is like RequestHash but also covers the submitter's terms that the spec does not
// imply.
func DeclareHash(s *Spec, m *Terms) [32]byte {
	if !m.Self && !m.SkipDependents && len(m.Snapshot) == 0 && len(m.Gate) == 0 && m.AttemptMillis == 0 && m.Limit == nil {
		return RequestHash(s)
	}
	b := wire.AppendBool(wire.AppendBool(nil, m.Self), m.SkipDependents)
	d := wire.Digest(m.Snapshot)
	b = wire.AppendHash(b, &d)
	if len(m.Gate) > 0 {
		b = wire.AppendBytes(b, m.Gate)
	}
	if m.AttemptMillis != 0 {
		b = wire.AppendInt(append(b, 0), m.AttemptMillis) // the zero cannot be a gate's length
	}
	if m.Limit != nil {
		b = wire.AppendString(wire.AppendString(append(b, 0, 0), m.Limit.Name), m.Limit.Key) // the zeros cannot be an attempt's time limit
	}
	return s.hash(b)
}

func (t *Tasks) declare(r *wire.Reader) shard.Outcome {
	var c Declare
	var v specView
	r.Fixed(c.ID[:])
	r.Fixed(c.RequestHash[:])
	spec := r.Rest()
	v.read(r)
	if r.Err == nil {
		spec = spec[:len(spec)-len(r.Rest())]
	}
	c.readTerms(r)
	t.mustReadAll(r)
	o := t.validateSpec(c.ID, &v)
	if o.Code == shard.OK {
		o = t.validateTerms(&c, &v)
	}
	if o.Code != shard.OK {
		return o
	}
	if known := t.findDeclared(&c, &v); known != nil {
		if known.isForeignTo(v.customer()) {
			return foreignTask
		}
		return t.replayDeclaration(known.id, &c)
	}
	if t.moved(v.fleet, v.key) {
		return shard.Outcome{Code: shard.Moved}
	}
	if _, e := t.find(c.ID); e != nil {
		return shard.Outcome{Code: shard.Exists, ID: c.ID, State: e.state, Epoch: e.epoch, Detail: "the task ID belongs to another task"}
	}
	if v.deadline > 0 && v.deadline <= t.now {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the deadline has passed"}
	}
	x := &Txn{Terms: c.Terms}
	x.waitFor(v.after)
	if o := t.validateDependencies(c.ID, x.Waits); o.Code != shard.OK {
		return o
	}
	return t.enter(&c, &v, wire.Clone(spec), x)
}

// findDeclared returns the existing task with the declaration's idempotency key, or with its ID if it has
// no key.
func (t *Tasks) findDeclared(c *Declare, v *specView) *entry {
	if len(v.key) > 0 {
		key := wire.KeyHash(v.fleet, v.key)
		return t.findByKeyOrID(v.fleet, v.key, &key)
	}
	if _, e := t.find(c.ID); e != nil && e.key == ([16]byte{}) {
		return e
	}
	return nil
}

// enter creates a declared task and advances it as far as its terms allow.
func (t *Tasks) enter(c *Declare, v *specView, spec []byte, x *Txn) shard.Outcome {
	fresh := entry{id: c.ID, request: c.RequestHash, class: t.names.class(v.fleet, v.action, v.target), spec: spec, x: x,
		created: t.now, deadline: v.deadline, notBefore: v.notBefore, leaseMs: v.lease, priority: v.priority, guarantee: v.guarantee,
		flags: v.related() | t.formatFlag()}
	if len(v.key) > 0 {
		fresh.key = wire.KeyHash(v.fleet, v.key)
	}
	if x.Terms.Self {
		fresh.agent = c.Agent
	}
	to := t.waitingState(&fresh)
	t.rec = shard.Record{Verb: shard.VerbDeclare, Actor: t.names.Intern(v.by), RequestDigest: c.RequestHash, Detail: wire.Cut(x.Terms.Rule, wire.MaxDetailBytes)}
	if t.journal.RecordVersion != wire.RecordVersion1 {
		t.rec.ParamsDigest = wire.Digest(v.input)
	}
	if to == shard.StateReady && x.Terms.Self && !t.unverified(&fresh) {
		t.grant(&fresh, c.Agent, c.Node, c.Instance)
		to, t.rec.Agent, t.rec.Epoch = shard.StateRunning, fresh.agent, fresh.epoch
	}
	i, e := t.keep(&fresh)
	t.storeSpecFields(e)
	t.move(i, e, to, false)
	for _, id := range slices.Clone(x.Waits) {
		t.await(e, id)
	}
	return e.outcome(shard.OK, false)
}

// validateTerms runs the checks on a declaration's terms that do not depend on ledger state.
func (t *Tasks) validateTerms(c *Declare, v *specView) shard.Outcome {
	m := &c.Terms
	bad := ""
	long := func(names ...string) bool {
		return slices.ContainsFunc(names, func(s string) bool { return len(s) > wire.MaxNameBytes })
	}
	switch {
	case m.Approvers > MaxApprovers || len(m.Allowed) > MaxAllowed || long(m.Allowed...):
		bad = "too many approvers, or a name is too long"
	case len(m.Allowed) > 0 && int(m.Approvers) > len(m.Allowed):
		bad = "more approvals are required than there are allowed approvers"
	case m.Verify.flawed() || m.Rollback.flawed():
		bad = "a hook's action or target is missing or too long, or its lease time is negative"
	case long(m.Verifier) || m.AttemptMillis < 0 || m.AttemptMillis > maxDelayMillis:
		bad = "the verifier's name is too long, or the attempt time limit is out of range"
	case m.Limit.flawed(v.fleet) || m.Limit != nil && m.Self:
		bad = "the limit's name is missing, a name or its key is too long, or the declaring agent performs the task"
	case m.ToolCall != NoToolCall && (!m.Self || t.journal.Rules < shard.Format7):
		bad = "a tool call must be a declared action, and needs ledger format 7"
	case len(m.Snapshot) > MaxSnapshotBytes:
		bad = "the snapshot is too large"
	case len(m.Gate) > MaxGateBytes:
		bad = "the gate is too large"
	case len(m.Regulations) > MaxRegulations || long(m.Regulations...) || long(m.Rule, m.Pack, m.Classification):
		bad = "too many regulations, or a name is too long"
	case long(c.Agent, c.Node, c.Instance) || m.Self && c.Agent == "":
		bad = "the agent's name is missing, or a name is too long"
	case len(v.after)/len(shard.TaskID{}) > MaxAfter:
		bad = "the task has too many dependencies"
	case (m.OnUnknown || m.OnFailure) && !m.Rollback.Declared():
		bad = "automatic rollback requires a declared rollback"
	case m.OnFailureAll && len(v.session) == 0:
		bad = "session rollback on failure requires a session"
	case v.guarantee == shard.ExactlyOnce && len(v.key) == 0:
		bad = "exactly_once needs an idempotency key"
	case v.guarantee == shard.ExactlyOnce && !m.Verifiable() && !m.Rollback.Declared():
		bad = "exactly_once needs verify or rollback"
	}
	if bad != "" {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: bad}
	}
	return shard.Outcome{}
}

// replayDeclaration handles a repeated declaration and returns the task's current state. If the task is
// self-performed and ready, the declaring agent gets the lease.
func (t *Tasks) replayDeclaration(id shard.TaskID, c *Declare) shard.Outcome {
	i, e := t.find(id)
	switch {
	case e == nil:
		return replay(t.findTombstone(id), &c.RequestHash)
	case !e.hasRequest(&c.RequestHash):
		return e.outcome(shard.KeyReused, false)
	case e.x == nil || !e.x.Terms.Self:
		return e.outcome(shard.OK, true)
	case e.state == shard.StateReady:
		return t.leaseTo(i, e, c.Agent, c.Node, c.Instance)
	case e.state == shard.StateRunning && (e.agent != c.Agent || e.x.Instance != c.Instance):
		return e.outcome(shard.InProgress, false)
	}
	t.noteRedelivered(i, e)
	return e.outcome(shard.OK, true)
}

// noteRedelivered records that a repeated request gets the lease of a running effect. The node that serves the first
// request can then no longer vouch that the lease was not delivered; see [Release].
func (t *Tasks) noteRedelivered(i uint32, e *entry) {
	if t.journal.Rules >= shard.Format7 && e.state == shard.StateRunning && e.guarantee == shard.ExactlyOnce {
		e.x.Redelivered = true
		t.touch(i, e)
	}
}

// waitingState returns the next state of a task without a lease: submitted, awaiting approval or ready.
func (t *Tasks) waitingState(e *entry) shard.State {
	switch {
	case e.x != nil && len(e.x.Waits) > 0, e.suspended():
		return shard.StateSubmitted
	case e.notBefore > t.now:
		return shard.StateSubmitted
	}
	e.notBefore = 0
	if e.x != nil && int(e.x.Terms.Approvers) > t.approvals(e.x) {
		return shard.StateAwaitingApproval
	}
	e.ready = t.now
	return shard.StateReady
}

// logged reports whether the task's leases are replicated in the log. Rollbacks and approvals need
// to know which agent, if any, started the task. Handoffs transfer the lease, and check tasks
// exclude the agent being checked. A limit counts leases.
func (e *entry) logged() bool {
	m := &e.x.Terms
	return m.Self || m.Limit != nil || e.guarantee == shard.ExactlyOnce || m.Approvers > 0 || m.AttemptMillis > 0 || m.Rollback.Declared() || len(e.x.Handoffs) > 0 || e.x.Role == RoleCheck
}

// open reports whether the task has a replicated lease that has not ended. If so, e.agent holds it
// at e.epoch.
func (e *entry) open() bool {
	return e.x != nil && (e.state == shard.StateRunning || e.state == shard.StateUnknown)
}

// close revokes the replicated lease, if any, and clears the pending dependencies.
func (e *entry) close() {
	if e.open() {
		e.ended = endSettled
	}
	if e.x != nil {
		e.x.Waits = nil
	}
}

// grant starts a replicated lease with a new epoch.
func (t *Tasks) grant(e *entry, agent, node, instance string) {
	e.epoch = max(e.epoch+1, t.term<<EpochTermShift|1)
	e.agent, e.ended = agent, endNone
	e.clearError()
	e.x.Node, e.x.Instance, e.x.Leased, e.x.HeldMillis = node, instance, t.now, 0
	e.x.Redelivered = false
}

// leaseTo leases a ready task to an agent.
func (t *Tasks) leaseTo(i uint32, e *entry, agent, node, instance string) shard.Outcome {
	t.rec = shard.Record{Verb: shard.VerbRefused, Agent: agent, Actor: node, Detail: shard.VerbLease}
	switch {
	case e.deadline > 0 && e.deadline <= t.now:
		return t.recordRejection(e, shard.DeadlinePassed)
	case t.approvedBy(e, agent):
		return t.recordRejection(e, shard.SelfApproval)
	}
	t.grant(e, agent, node, instance)
	t.rec = shard.Record{Verb: shard.VerbLease, Agent: agent, Actor: node, Epoch: e.epoch}
	t.move(i, e, shard.StateRunning, false)
	return e.outcome(shard.OK, false)
}

// recordRejection records a rejection. The caller sets t.rec.
func (t *Tasks) recordRejection(e *entry, code shard.Code) shard.Outcome {
	t.rec.Verb, t.rec.Code = shard.VerbRefused, code
	t.record(e, e.state, e.state)
	return e.outcome(code, false)
}

func (t *Tasks) lease(c *Lease) shard.Outcome {
	if c.Agent == "" || max(len(c.Agent), len(c.Node), len(c.Instance)) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the agent's name is missing, or a name is too long"}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.x == nil || !e.logged():
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "this task's leases are not recorded in the log"}
	case e.state != shard.StateReady:
		return e.outcome(shard.BadState, false)
	}
	return t.leaseTo(i, e, c.Agent, c.Node, c.Instance)
}

func (t *Tasks) release(c *Release) shard.Outcome {
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case !e.open() || e.state != shard.StateRunning || e.epoch != c.Epoch || e.agent != c.Agent:
		return e.outcome(shard.NotDue, false)
	case e.x.Redelivered:
		return t.expireLogged(i, e, &Expire{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Reason: ReasonAgentLost})
	}
	e.ended, e.ready = endSettled, t.now
	t.rec = shard.Record{Verb: shard.VerbRelease, Agent: c.Agent, Epoch: c.Epoch}
	switch {
	case e.x == nil || !e.x.Undo:
		t.move(i, e, shard.StateReady, false)
	case e.attempts > 0 && e.mayHaveEffect(): // an earlier attempt may have had an effect
		t.rollBackStarted(i, e, false)
	default: // the session is being rolled back
		t.move(i, e, shard.StateCancelled, false)
	}
	return e.outcome(shard.OK, false)
}

// submitter decodes SubmittedBy from the spec.
func (e *entry) submitter() string { return string(e.submitterView()) }

// submitterView is submitter without a copy. It aliases the spec.
func (e *entry) submitterView() []byte {
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	return v.by
}

// attach stores the holder's task checkpoint or snapshot.
func (t *Tasks) attach(c *Attach) shard.Outcome {
	verb, limit := shard.VerbCheckpoint, MaxCheckpointBytes
	if c.Snapshot {
		verb, limit = shard.VerbSnapshot, MaxSnapshotBytes
	}
	if len(c.State) == 0 || len(c.State) > limit {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: fmt.Sprintf("a %s must have 1 to %d bytes", verb, limit)}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: verb, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	if e == nil {
		return o
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	x := e.x
	t.rec = shard.Record{Verb: verb, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, ResultDigest: wire.Digest(c.State)}
	switch {
	case c.Snapshot:
		x.Snapshot = wire.Clone(c.State)
	case c.Version == x.Saved.Version && c.Version > 0 && c.Epoch == x.Saved.Epoch && wire.Digest(c.State) == wire.Digest(x.Saved.State):
		return e.outcome(shard.OK, true)
	case c.Epoch < x.Saved.Epoch, c.Version != 0 && c.Version <= x.Saved.Version:
		t.rec.Detail = verb
		return t.recordRejection(e, shard.CheckpointStale)
	default:
		if x.Saved.Agent != "" && x.Saved.Agent != c.Agent {
			t.noteAuthor(e, x.Saved.Agent)
		}
		x.Saved = Saved{Version: max(c.Version, x.Saved.Version+1), Epoch: c.Epoch, Agent: c.Agent, Millis: t.now, State: wire.Clone(c.State)}
		t.rec.Detail = fmt.Sprintf("version %d", x.Saved.Version)
	}
	e.updated = t.now
	t.touch(i, e)
	t.record(e, e.state, e.state)
	o = e.outcome(shard.OK, false)
	o.Detail = t.rec.Detail
	return o
}

// Recall looks up a task by idempotency key and behaves like a repeated [Declare]. If the task does
// not exist, the outcome is [shard.NotFound] and nothing changes. Rules apply only to new intents, so a
// node proposes Recall before it rejects a declaration.
type Recall struct {
	Fleet, Key            string
	RequestHash           [32]byte
	Agent, Node, Instance string // as in Declare, for self-performed tasks
}

func (t *Tasks) recall(c *Recall, customer string) shard.Outcome {
	if c.Key == "" || len(c.Key) > wire.MaxKeyBytes || max(len(c.Fleet), len(c.Agent), len(c.Node), len(c.Instance)) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, Detail: "the key is missing, or a name is too long"}
	}
	fleet, name := []byte(c.Fleet), []byte(c.Key)
	key := wire.KeyHash(fleet, name)
	e := t.findByKeyOrID(fleet, name, &key)
	if e == nil && t.moved(fleet, name) {
		return shard.Outcome{Code: shard.Moved}
	}
	if e == nil {
		return shard.Outcome{Code: shard.NotFound}
	}
	if e.isForeignTo([]byte(customer)) {
		return foreignTask
	}
	return t.replayDeclaration(e.id, &Declare{RequestHash: c.RequestHash, Agent: c.Agent, Node: c.Node, Instance: c.Instance})
}

// Restate replaces the context of a self-performed task that has not started. The context describes
// what the agent will run, so earlier approvals are discarded. Since format 2.
type Restate struct {
	ID          shard.TaskID
	Was         [32]byte // RequestHash of the request that it replaces
	RequestHash [32]byte
	Context     []byte // JSON
}

func (t *Tasks) restate(c *Restate) shard.Outcome {
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.request == c.RequestHash:
		return e.outcome(shard.OK, true)
	case e.x == nil || !e.x.Terms.Self || e.request != c.Was || e.state != shard.StateSubmitted && e.state != shard.StateAwaitingApproval && e.state != shard.StateReady:
		return e.outcome(shard.BadState, false)
	}
	s, err := decodeSpec(e.spec)
	if err != nil {
		panic(fmt.Sprintf("ledger: invariant: task %s in memory: %v", e.id, err))
	}
	s.Context = c.Context
	t.slab.setSpec(e, s.Append(nil))
	e.request = c.RequestHash
	e.x.Approvals = nil
	t.dropField(e, slotContext)
	t.storeSpecFields(e)
	t.rec = shard.Record{Verb: shard.VerbDeclare, Actor: s.SubmittedBy, RequestDigest: c.RequestHash, ParamsDigest: wire.Digest(t.field(e, slotInput, s.Input)), Detail: "says what it runs, and is approved anew"}
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(shard.OK, false)
}
