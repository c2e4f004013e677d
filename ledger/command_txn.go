package ledger

// Transaction commands use kinds 10 to 39. Adding a field requires a new kind.
const (
	kindDeclare kind = iota + 10
	kindLease
	kindRelease
	kindDecide
	kindHold
	kindResolve
	kindDoubt
	kindAttach
	kindRollback
	kindSaga
	kindSagaAsk
	kindStepEnded
	kindWatch
	kindDependency
	kindAck
)

// Since format 2.
const (
	kindInterrupt kind = iota + 27
	kindRestate
)

// Declare is a Submit with [Terms]. If Terms.Self is set, the declaring agent performs the task and
// gets the lease as soon as the task is ready. Repeating the declaration returns the task's current
// state.
type Declare struct {
	ID          TaskID
	RequestHash [32]byte
	Spec        Spec
	Terms       Terms
	Agent       string // the declaring agent, if Terms.Self
	Node        string // node that the agent is connected to
	Instance    string // the agent's process; optional
}

func (c *Declare) kind() kind {
	switch c.Terms.Format() {
	case Format3:
		return kindDeclareFormat3
	case Format2:
		return kindDeclareGated
	}
	return kindDeclare
}

// Append implements Command.
func (c *Declare) Append(dst []byte) []byte {
	dst = append(appendHead(dst, c.kind()), c.ID[:]...)
	dst = append(dst, c.RequestHash[:]...)
	dst = c.Terms.Append(c.Spec.Append(dst))
	return appendString(appendString(appendString(dst, c.Agent), c.Node), c.Instance)
}

func (c *Declare) read(r *reader) {
	var v specView
	r.fixed(c.ID[:])
	r.fixed(c.RequestHash[:])
	if v.read(r); r.err == nil {
		c.Spec = v.spec(r.alias)
	}
	c.readTerms(r)
}

// readTerms reads the fields after the spec. Terms that need a newer format use a separate command
// kind, which shards on an older format reject.
func (c *Declare) readTerms(r *reader) {
	c.Terms.read(r)
	if r.err == nil && c.kind() != kind(r.b[1]) {
		r.fail("the terms belong to another command")
	}
	c.Agent, c.Node, c.Instance = r.string(), r.string(), r.string()
}

// Lease assigns a ready declared task to an agent. It is committed before the agent is notified.
// The ledger assigns the epoch.
type Lease struct {
	ID                    TaskID
	Agent, Node, Instance string
}

func (*Lease) kind() kind { return kindLease }

// Append implements Command.
func (c *Lease) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindLease), c.ID[:]...)
	return appendString(appendString(appendString(dst, c.Agent), c.Node), c.Instance)
}

func (c *Lease) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Node, c.Instance = r.string(), r.string(), r.string()
}

// Release revokes a replicated lease that is known not to have reached its agent. It does not count
// as an attempt.
type Release struct {
	ID    TaskID
	Agent string
	Epoch uint64
}

func (*Release) kind() kind { return kindRelease }

// Append implements Command.
func (c *Release) Append(dst []byte) []byte {
	return appendUint(appendString(append(appendHead(dst, kindRelease), c.ID[:]...), c.Agent), c.Epoch)
}

func (c *Release) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch = r.string(), r.uint()
}

// Decide approves or rejects a task that is awaiting approval.
type Decide struct {
	ID     TaskID
	By     string
	Digest [32]byte // hash of the reviewed request; zero: not checked
	Reject bool
	Reason string
}

func (*Decide) kind() kind { return kindDecide }

// Append implements Command.
func (c *Decide) Append(dst []byte) []byte {
	dst = appendString(append(appendHead(dst, kindDecide), c.ID[:]...), c.By)
	return appendString(appendBool(appendHash(dst, &c.Digest), c.Reject), c.Reason)
}

func (c *Decide) read(r *reader) {
	r.fixed(c.ID[:])
	c.By = r.string()
	r.hash(&c.Digest)
	c.Reject, c.Reason = r.bool(), r.text()
}

// Hold makes a task require more approvals, because of a rule added after the task was declared.
type Hold struct {
	ID         TaskID
	Approvers  uint32
	Rule, Pack string
}

func (*Hold) kind() kind { return kindHold }

// Append implements Command.
func (c *Hold) Append(dst []byte) []byte {
	dst = appendUint(append(appendHead(dst, kindHold), c.ID[:]...), uint64(c.Approvers))
	return appendString(appendString(dst, c.Rule), c.Pack)
}

func (c *Hold) read(r *reader) {
	r.fixed(c.ID[:])
	c.Approvers, c.Rule, c.Pack = r.uint32(), r.string(), r.string()
}

// Resolve is a person's ruling on a task whose outcome is unknown or whose rollback failed.
type Resolve struct {
	ID       TaskID
	By       string
	As       Resolution
	Evidence string
	Result   []byte // the effect's result, as JSON
}

func (*Resolve) kind() kind { return kindResolve }

// Append implements Command.
func (c *Resolve) Append(dst []byte) []byte { return c.appendFields(appendHead(dst, kindResolve)) }

func (c *Resolve) appendFields(dst []byte) []byte {
	dst = appendString(append(dst, c.ID[:]...), c.By)
	return appendBytes(appendString(append(dst, uint8(c.As)), c.Evidence), c.Result)
}

func (c *Resolve) read(r *reader) {
	r.fixed(c.ID[:])
	c.By, c.As, c.Evidence, c.Result = r.string(), Resolution(r.u8()), r.text(), r.bytes()
}

// Doubt is the holder's report that it does not know whether the effect happened.
type Doubt struct {
	ID     TaskID
	Agent  string
	Epoch  uint64
	Reason string
	Node   string
}

func (*Doubt) kind() kind { return kindDoubt }

// Append implements Command.
func (c *Doubt) Append(dst []byte) []byte {
	dst = appendUint(appendString(append(appendHead(dst, kindDoubt), c.ID[:]...), c.Agent), c.Epoch)
	return appendString(appendString(dst, c.Reason), c.Node)
}

func (c *Doubt) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch, c.Reason, c.Node = r.string(), r.uint(), r.text(), r.string()
}

// Attach saves a task checkpoint, or a snapshot of the target's state before the effect.
type Attach struct {
	ID       TaskID
	Agent    string
	Epoch    uint64
	Snapshot bool
	Version  uint64 // checkpoint version; 0: the next one
	State    []byte // JSON
	Node     string
}

func (*Attach) kind() kind { return kindAttach }

// Append implements Command.
func (c *Attach) Append(dst []byte) []byte {
	dst = appendUint(appendString(append(appendHead(dst, kindAttach), c.ID[:]...), c.Agent), c.Epoch)
	return appendString(appendBytes(appendUint(appendBool(dst, c.Snapshot), c.Version), c.State), c.Node)
}

func (c *Attach) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch = r.string(), r.uint()
	c.Snapshot, c.Version, c.State, c.Node = r.bool(), r.uint(), r.bytes(), r.string()
}

// Rollback requests that a task's effect be undone. A person or the task's saga sends it.
type Rollback struct {
	ID         TaskID
	By, Reason string
	Saga       TaskID // zero: requested by a person
}

func (*Rollback) kind() kind { return kindRollback }

// Append implements Command.
func (c *Rollback) Append(dst []byte) []byte {
	dst = appendString(append(appendHead(dst, kindRollback), c.ID[:]...), c.By)
	return append(appendString(dst, c.Reason), c.Saga[:]...)
}

func (c *Rollback) read(r *reader) {
	r.fixed(c.ID[:])
	c.By, c.Reason = r.string(), r.text()
	r.fixed(c.Saga[:])
}

// Saga rolls back the steps of a session one at a time, in the given order.
type Saga struct {
	ID             TaskID
	Fleet, Session string
	Steps          []TaskID
	By, Reason     string
	Cause          TaskID // the failed step that triggered the saga; zero: requested by a person
}

func (*Saga) kind() kind { return kindSaga }

// Append implements Command.
func (c *Saga) Append(dst []byte) []byte {
	dst = appendString(append(appendHead(dst, kindSaga), c.ID[:]...), c.Fleet)
	dst = appendIDs(appendString(dst, c.Session), c.Steps)
	return append(appendString(appendString(dst, c.By), c.Reason), c.Cause[:]...)
}

func (c *Saga) read(r *reader) {
	r.fixed(c.ID[:])
	c.Fleet, c.Session, c.Steps = r.string(), r.string(), readIDs(r)
	c.By, c.Reason = r.string(), r.text()
	r.fixed(c.Cause[:])
}

// SagaAsk requests a session rollback. It is an outbox message that no shard applies: the
// delivering node collects the session's steps and proposes a Saga.
type SagaAsk struct {
	Fleet, Session string
	Cause          TaskID
}

func (*SagaAsk) kind() kind { return kindSagaAsk }

// Append implements Command.
func (c *SagaAsk) Append(dst []byte) []byte {
	return append(appendString(appendString(appendHead(dst, kindSagaAsk), c.Fleet), c.Session), c.Cause[:]...)
}

func (c *SagaAsk) read(r *reader) {
	c.Fleet, c.Session = r.string(), r.string()
	r.fixed(c.Cause[:])
}

// StepEnded notifies a saga of a step's final state.
type StepEnded struct {
	Saga, Step TaskID
	State      State // 0: the task does not exist
	Stuck      bool  // the step's rollback failed
}

func (*StepEnded) kind() kind { return kindStepEnded }

// Append implements Command.
func (c *StepEnded) Append(dst []byte) []byte {
	dst = append(append(appendHead(dst, kindStepEnded), c.Saga[:]...), c.Step[:]...)
	return appendBool(append(dst, uint8(c.State)), c.Stuck)
}

func (c *StepEnded) read(r *reader) {
	r.fixed(c.Saga[:])
	r.fixed(c.Step[:])
	c.State, c.Stuck = State(r.u8()), r.bool()
}

// Watch asks a task's shard to notify a dependent task when the task finishes.
type Watch struct{ ID, Dependent TaskID }

func (*Watch) kind() kind { return kindWatch }

// Append implements Command.
func (c *Watch) Append(dst []byte) []byte {
	return append(append(appendHead(dst, kindWatch), c.ID[:]...), c.Dependent[:]...)
}

func (c *Watch) read(r *reader) {
	r.fixed(c.ID[:])
	r.fixed(c.Dependent[:])
}

// Dependency notifies task ID of the final state of its dependency On.
type Dependency struct {
	ID, On TaskID
	State  State // 0: the dependency does not exist
}

func (*Dependency) kind() kind { return kindDependency }

// Append implements Command.
func (c *Dependency) Append(dst []byte) []byte {
	return append(append(append(appendHead(dst, kindDependency), c.ID[:]...), c.On[:]...), uint8(c.State))
}

func (c *Dependency) read(r *reader) {
	r.fixed(c.ID[:])
	r.fixed(c.On[:])
	c.State = State(r.u8())
}

// Ack removes delivered messages from the outbox.
type Ack struct{ Seqs []uint64 }

func (*Ack) kind() kind { return kindAck }

// Append implements Command.
func (c *Ack) Append(dst []byte) []byte {
	dst = appendUint(appendHead(dst, kindAck), uint64(len(c.Seqs)))
	for _, s := range c.Seqs {
		dst = appendUint(dst, s)
	}
	return dst
}

func (c *Ack) read(r *reader) {
	if n := r.count(1); n > 0 {
		c.Seqs = make([]uint64, n)
	}
	for i := range c.Seqs {
		c.Seqs[i] = r.uint()
	}
}
