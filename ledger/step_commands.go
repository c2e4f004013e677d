package ledger

// Since format 3.
const (
	kindSaveSteps kind = iota + 50
	kindSuspend
	kindSignal
	kindAnswerStep
	kindFilePart
	kindRetryFrom
	kindSpawn
	kindChildReport
	kindChildRelease
)

// Claim names the lease under which a holder acts.
type Claim struct {
	ID    TaskID
	Agent string
	Epoch uint64
	Node  string // node that the agent is connected to
}

func (c *Claim) appendFields(dst []byte) []byte {
	return appendString(appendUint(appendString(append(dst, c.ID[:]...), c.Agent), c.Epoch), c.Node)
}

func (c *Claim) readFields(r *reader) {
	r.fixed(c.ID[:])
	c.Agent, c.Epoch, c.Node = r.string(), r.uint(), r.string()
}

// NewStep is one step of a [SaveSteps]. A value is finished at once, and the other kinds are opened.
type NewStep struct {
	Name        string
	Kind        StepKind // not StepFile
	Value       []byte   // of a StepValue, or the content of a StepQuestion
	Error, Code string   // a failed StepValue, or a StepChild that was rejected before it was created
	Millis      int64    // the due time, 0 for none; for a StepValue, how long its work took
	Relative    bool     // the due time counts from now, and may be 0
	Streamed    bool
	Detached    bool
	Effect      bool
	Task        []byte   // the encoded Submit or Declare that creates the child
	Child       TaskID   // an existing child, in place of Task
	Request     [32]byte // identifies the child's request; a repeated step must have the same
	Fingerprint string
}

func (s *NewStep) append(dst []byte) []byte {
	dst = append(appendString(dst, s.Name), uint8(s.Kind), packFlags(s.Relative, s.Streamed, s.Detached, s.Effect))
	dst = appendInt(appendString(appendString(appendBytes(dst, s.Value), s.Error), s.Code), s.Millis)
	if s.Kind != StepChild {
		return dst
	}
	return appendString(append(append(appendBytes(dst, s.Task), s.Child[:]...), s.Request[:]...), s.Fingerprint)
}

func (s *NewStep) read(r *reader) {
	s.Name, s.Kind = r.text(), StepKind(r.u8())
	flags := r.u8()
	if flags >= 1<<4 {
		r.fail("unknown flags of a step")
	}
	s.Relative, s.Streamed, s.Detached, s.Effect = flags&1 != 0, flags&2 != 0, flags&4 != 0, flags&8 != 0
	s.Value, s.Error, s.Code, s.Millis = r.bytes(), r.text(), r.text(), r.int()
	if s.Kind == StepChild {
		s.Task = r.bytes()
		r.fixed(s.Child[:])
		r.fixed(s.Request[:])
		s.Fingerprint = r.text()
	}
}

// SaveSteps adds steps to a held task: all of them or none. It leaves existing steps unchanged, except that
// it marks a signal as read. See [SavedSteps] for its outcome.
type SaveSteps struct {
	Claim
	Steps []NewStep
}

func (*SaveSteps) kind() kind { return kindSaveSteps }

// Append implements Command.
func (c *SaveSteps) Append(dst []byte) []byte {
	dst = appendUint(c.appendFields(appendHead(dst, kindSaveSteps)), uint64(len(c.Steps)))
	for i := range c.Steps {
		dst = c.Steps[i].append(dst)
	}
	return dst
}

func (c *SaveSteps) read(r *reader) {
	c.readFields(r)
	if n := r.count(7); n > 0 {
		c.Steps = make([]NewStep, n)
	}
	for i := range c.Steps {
		c.Steps[i].read(r)
	}
}

// Suspend ends a lease without using an attempt. The task is submitted until Need of the named steps have
// finished.
type Suspend struct {
	Claim
	Names []string
	Need  uint32
}

func (*Suspend) kind() kind { return kindSuspend }

// Append implements Command.
func (c *Suspend) Append(dst []byte) []byte {
	return appendUint(appendStrings(c.appendFields(appendHead(dst, kindSuspend)), c.Names), uint64(c.Need))
}

func (c *Suspend) read(r *reader) {
	c.readFields(r)
	names := r.names
	r.names = nil // step names rarely repeat
	c.Names, c.Need = readStrings(r), r.uint32()
	r.names = names
}

// Signal finishes the first unfinished step among Name#1, Name#2 and so on, and creates it if necessary.
// The outcome's Detail is that step's name. If Name is a question, the outcome is [IsQuestion].
type Signal struct {
	ID    TaskID
	Name  string
	Key   string // required; a repeated name and key change nothing
	By    string
	Value []byte
}

func (*Signal) kind() kind { return kindSignal }

// Append implements Command.
func (c *Signal) Append(dst []byte) []byte {
	dst = appendString(appendString(append(appendHead(dst, kindSignal), c.ID[:]...), c.Name), c.Key)
	return appendBytes(appendString(dst, c.By), c.Value)
}

func (c *Signal) read(r *reader) {
	r.fixed(c.ID[:])
	c.Name, c.Key, c.By, c.Value = r.text(), r.text(), r.string(), r.bytes()
}

// AnswerStep answers a question. The proposer has checked the caller and the value against the question
// that [Step].First identifies.
type AnswerStep struct {
	ID    TaskID
	Name  string
	First uint32
	By    string
	Value []byte
}

func (*AnswerStep) kind() kind { return kindAnswerStep }

// Append implements Command.
func (c *AnswerStep) Append(dst []byte) []byte {
	dst = appendUint(appendString(append(appendHead(dst, kindAnswerStep), c.ID[:]...), c.Name), uint64(c.First))
	return appendBytes(appendString(dst, c.By), c.Value)
}

func (c *AnswerStep) read(r *reader) {
	r.fixed(c.ID[:])
	c.Name, c.First, c.By, c.Value = r.text(), r.uint32(), r.string(), r.bytes()
}

// FilePart appends a part to a file of a held task. Part 0 with a higher epoch or Upload replaces an unfinished
// file. The outcome is replayed if the part is stored already or the file is finished. A part without Data and
// Value deletes the unfinished file of its upload.
type FilePart struct {
	Claim
	Name   string
	Upload uint64 // identifies one upload, and increases with time
	Index  uint32
	Data   []byte // FilePartBytes long, except in the last part
	Value  []byte // set only in the last part: the JSON that describes the file
}

func (*FilePart) kind() kind { return kindFilePart }

// Append implements Command.
func (c *FilePart) Append(dst []byte) []byte {
	dst = appendUint(appendString(c.appendFields(appendHead(dst, kindFilePart)), c.Name), c.Upload)
	return appendBytes(appendBytes(appendUint(dst, uint64(c.Index)), c.Data), c.Value)
}

func (c *FilePart) read(r *reader) {
	c.readFields(r)
	c.Name, c.Upload, c.Index, c.Data, c.Value = r.text(), r.uint(), r.uint32(), r.bytes(), r.bytes()
}

// RetryFrom is a [Retry] that also deletes the named step and all later ones, except effects and signals.
type RetryFrom struct {
	Retry
	Step string
}

func (*RetryFrom) kind() kind { return kindRetryFrom }

// Append implements Command.
func (c *RetryFrom) Append(dst []byte) []byte {
	return appendString(appendString(append(appendHead(dst, kindRetryFrom), c.ID[:]...), c.By), c.Step)
}

func (c *RetryFrom) read(r *reader) {
	c.Retry.read(r)
	c.Step = r.text()
}

// StepRef identifies a step of a parent task. A step that a retry deleted and created again has another First.
type StepRef struct {
	Parent TaskID
	Name   string
	First  uint32
}

func (s *StepRef) appendFields(dst []byte) []byte {
	return appendUint(appendString(append(dst, s.Parent[:]...), s.Name), uint64(s.First))
}

func (s *StepRef) readFields(r *reader) {
	r.fixed(s.Parent[:])
	s.Name, s.First = r.text(), r.uint32()
}

// Spawn is the cross-shard message that creates or finds a child task. It is answered by a [ChildReport] at
// once, and by another when the child finishes.
type Spawn struct {
	StepRef
	Task     []byte // as in NewStep
	Child    TaskID
	Path     [16]byte // see StepSummary.Path
	Restored bool     // the parent may have created this child after a restored backup was taken
}

func (*Spawn) kind() kind { return kindSpawn }

// Append implements Command.
func (c *Spawn) Append(dst []byte) []byte {
	dst = append(appendBytes(c.appendFields(appendHead(dst, kindSpawn)), c.Task), c.Child[:]...)
	return appendBool(append(dst, c.Path[:]...), c.Restored)
}

func (c *Spawn) read(r *reader) {
	c.readFields(r)
	c.Task = r.bytes()
	r.fixed(c.Child[:])
	r.fixed(c.Path[:])
	c.Restored = r.bool()
}

// ChildReport is the cross-shard message that tells a parent its child's ID or outcome.
type ChildReport struct {
	StepRef
	Child       TaskID // zero: it was rejected
	State       StepState
	Value       []byte
	Error, Code string
	Agent       string
}

func (*ChildReport) kind() kind { return kindChildReport }

// Append implements Command.
func (c *ChildReport) Append(dst []byte) []byte {
	dst = append(append(c.appendFields(appendHead(dst, kindChildReport)), c.Child[:]...), uint8(c.State))
	return appendString(appendString(appendString(appendBytes(dst, c.Value), c.Error), c.Code), c.Agent)
}

func (c *ChildReport) read(r *reader) {
	c.readFields(r)
	r.fixed(c.Child[:])
	c.State = StepState(r.u8())
	c.Value, c.Error, c.Code, c.Agent = r.bytes(), r.text(), r.text(), r.string()
}

// ChildRelease is the cross-shard message that a parent no longer needs its child. A child that a step created is
// cancelled once every parent has released it.
type ChildRelease struct {
	StepRef
	Child TaskID
}

func (*ChildRelease) kind() kind { return kindChildRelease }

// Append implements Command.
func (c *ChildRelease) Append(dst []byte) []byte {
	return append(c.appendFields(appendHead(dst, kindChildRelease)), c.Child[:]...)
}

func (c *ChildRelease) read(r *reader) {
	c.readFields(r)
	r.fixed(c.Child[:])
}

// decideSteps applies a step command. ok is false for any other command.
func (t *Tasks) decideSteps(c Command) (o Outcome, ok bool) {
	switch c := c.(type) {
	case *SaveSteps:
		return t.saveSteps(c), true
	case *Suspend:
		return t.suspend(c), true
	case *Signal:
		return t.signal(c), true
	case *AnswerStep:
		return t.answerStep(c), true
	case *FilePart:
		return t.filePart(c), true
	case *RetryFrom:
		return t.retryFrom(c), true
	case *Spawn:
		return t.spawn(c), true
	case *ChildReport:
		return t.childReport(c), true
	case *ChildRelease:
		return t.childRelease(c), true
	}
	return Outcome{}, false
}
