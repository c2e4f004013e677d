package ledger

// Submit creates a task. A repeated Submit with the same fleet and idempotency key returns the
// existing task. Tasks without a key are deduplicated by ID.
type Submit struct {
	ID          TaskID   // must be unused and belong to this shard
	RequestHash [32]byte // RequestHash(&Spec)
	Spec        Spec
}

func (*Submit) kind() kind { return kindSubmit }

// Append implements Command.
func (c *Submit) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindSubmit), c.ID[:]...)
	dst = append(dst, c.RequestHash[:]...)
	return c.Spec.Append(dst)
}

func (c *Submit) read(r *reader) {
	var v specView
	r.fixed(c.ID[:])
	r.fixed(c.RequestHash[:])
	if v.read(r); r.err == nil {
		c.Spec = v.spec(r.alias)
	}
}

// Complete reports that an attempt succeeded.
type Complete struct {
	ID             TaskID
	Agent          string
	Epoch          uint64
	Result         []byte // JSON
	AssignedMillis int64  // from the shard leader's lease; 0: unknown
	StartedMillis  int64
	StolenFrom     string // node or worker that the task was stolen from
	Node           string // node that the agent is connected to
}

func (*Complete) kind() kind { return kindComplete }

// Append implements Command.
func (c *Complete) Append(dst []byte) []byte {
	return c.appendFields(appendHead(dst, kindComplete))
}

func (c *Complete) appendFields(dst []byte) []byte {
	dst = append(dst, c.ID[:]...)
	dst = appendString(dst, c.Agent)
	dst = appendUint(dst, c.Epoch)
	dst = appendBytes(dst, c.Result)
	dst = appendInt(dst, c.AssignedMillis)
	dst = appendInt(dst, c.StartedMillis)
	dst = appendString(dst, c.StolenFrom)
	return appendString(dst, c.Node)
}

func (c *Complete) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch, c.Result = r.string(), r.uint(), r.bytes()
	c.AssignedMillis, c.StartedMillis = r.int(), r.int()
	c.StolenFrom, c.Node = r.string(), r.string()
}

// Fail reports that an attempt failed. The task is retried if Retryable is set and its policy has
// attempts left. Since format 3, an effect with a verifier is verified first; see [EndAttempt].
type Fail struct {
	ID             TaskID
	Agent          string
	Epoch          uint64
	Result         []byte // partial result, as JSON
	Error          string
	Retryable      bool
	AssignedMillis int64
	StartedMillis  int64
	StolenFrom     string
	Node           string
}

func (*Fail) kind() kind { return kindFail }

// Append implements Command.
func (c *Fail) Append(dst []byte) []byte { return c.appendFields(appendHead(dst, kindFail)) }

func (c *Fail) appendFields(dst []byte) []byte {
	dst = append(dst, c.ID[:]...)
	dst = appendString(dst, c.Agent)
	dst = appendUint(dst, c.Epoch)
	dst = appendBytes(dst, c.Result)
	dst = appendString(dst, c.Error)
	dst = appendBool(dst, c.Retryable)
	dst = appendInt(dst, c.AssignedMillis)
	dst = appendInt(dst, c.StartedMillis)
	dst = appendString(dst, c.StolenFrom)
	return appendString(dst, c.Node)
}

func (c *Fail) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch, c.Result = r.string(), r.uint(), r.bytes()
	c.Error, c.Retryable = r.text(), r.bool()
	c.AssignedMillis, c.StartedMillis = r.int(), r.int()
	c.StolenFrom, c.Node = r.string(), r.string()
}

// Expire ends an attempt whose holder is unresponsive or gone. It carries the lease that the
// proposer observed. The ledger ignores the command if that lease has already ended.
type Expire struct {
	ID     TaskID
	Agent  string
	Epoch  uint64
	Reason Reason
}

func (*Expire) kind() kind { return kindExpire }

// Append implements Command.
func (c *Expire) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindExpire), c.ID[:]...)
	dst = appendString(dst, c.Agent)
	dst = appendUint(dst, c.Epoch)
	return append(dst, uint8(c.Reason))
}

func (c *Expire) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch, c.Reason = r.string(), r.uint(), Reason(r.u8())
}

// Due makes a submitted task ready if its delay has passed by ledger time.
type Due struct{ ID TaskID }

func (*Due) kind() kind { return kindDue }

// Append implements Command.
func (c *Due) Append(dst []byte) []byte { return append(appendHead(dst, kindDue), c.ID[:]...) }

func (c *Due) read(r *reader) { r.fixed(c.ID[:]) }

// Timeout finishes a task whose deadline has passed by ledger time.
type Timeout struct{ ID TaskID }

func (*Timeout) kind() kind { return kindTimeout }

// Append implements Command.
func (c *Timeout) Append(dst []byte) []byte { return append(appendHead(dst, kindTimeout), c.ID[:]...) }

func (c *Timeout) read(r *reader) { r.fixed(c.ID[:]) }

// Cancel cancels an unfinished task.
type Cancel struct {
	ID     TaskID
	By     string
	Reason string
}

func (*Cancel) kind() kind { return kindCancel }

// Append implements Command.
func (c *Cancel) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindCancel), c.ID[:]...)
	return appendString(appendString(dst, c.By), c.Reason)
}

func (c *Cancel) read(r *reader) {
	r.fixed(c.ID[:])
	c.By, c.Reason = r.string(), r.text()
}

// Retry requeues a failed, timed-out or cancelled task and resets its attempt count. Epochs are not
// reset.
type Retry struct {
	ID TaskID
	By string
}

func (*Retry) kind() kind { return kindRetry }

// Append implements Command.
func (c *Retry) Append(dst []byte) []byte {
	return appendString(append(appendHead(dst, kindRetry), c.ID[:]...), c.By)
}

func (c *Retry) read(r *reader) {
	r.fixed(c.ID[:])
	c.By = r.string()
}

// Refused records that the shard leader rejected a request with a stale epoch, based on its
// in-memory leases.
type Refused struct {
	ID    TaskID
	Agent string
	Epoch uint64
	Verb  string // the rejected operation: start, renew, progress, complete or fail
	Code  Code
}

func (*Refused) kind() kind { return kindRefused }

// Append implements Command.
func (c *Refused) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindRefused), c.ID[:]...)
	dst = appendString(dst, c.Agent)
	dst = appendUint(dst, c.Epoch)
	return append(appendString(dst, c.Verb), uint8(c.Code))
}

func (c *Refused) read(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch, c.Verb, c.Code = r.string(), r.uint(), r.string(), Code(r.u8())
}
