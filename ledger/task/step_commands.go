package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Since format 3.
const kindSaveSteps wire.Kind = 50

const kindSaveStepsFormat6 wire.Kind = 215 // since Format6

// Claim names the lease under which a holder acts.
type Claim struct {
	ID    shard.TaskID
	Agent string
	Epoch uint64
	Node  string // node that the agent is connected to
}

func (c *Claim) append(dst []byte) []byte {
	return wire.AppendString(wire.AppendUint(wire.AppendString(append(dst, c.ID[:]...), c.Agent), c.Epoch), c.Node)
}

func (c *Claim) read(r *wire.Reader) {
	r.Fixed(c.ID[:])
	c.Agent, c.Epoch, c.Node = r.Str(), r.Uint(), r.Str()
}

// NewStep is one step of a [SaveSteps]. A value is finished at once, and the other kinds are opened.
type NewStep struct {
	Name        string
	Kind        StepKind // not StepFile
	Value       []byte   // of a StepValue, the content of a StepQuestion, or the encoded Submit or Declare of a StepUndo
	Error, Code string   // a failed StepValue, or a StepChild that was rejected before it was created
	Millis      int64    // the due time, 0 for none; for a StepValue, how long its work took
	Relative    bool     // the due time counts from now, and may be 0
	ClockBehind bool     // with Relative: the clock is known to be wrong; since format 4
	Streamed    bool
	Detached    bool
	Effect      bool
	Task        []byte       // the encoded Submit or Declare that creates the child
	Child       shard.TaskID // an existing child, in place of Task
	Request     [32]byte     // identifies the child's request; a repeated step must have the same
	Fingerprint string

	// Since format 4. A child may also have a Value, the result of an effect that was evicted.
	Scope       string
	Replaces    bool   // the child retires an unreached step of its name
	RetryMillis int64  // see Spawn
	Place       string // if set, it replaces the name in [ChildPath]

	// Retryable says that the next attempt repeats a failed StepValue if it is uncaught. It makes a StepSleep the
	// backoff after a try that has failed with Error. Since format 5.
	Retryable bool
	// Tries counts the calls of a StepValue's function; 0 means one, or unknown. Since format 5.
	Tries uint32
	// Publish makes each member of a StepValue, which is a JSON object, a published value. Since format 5.
	Publish bool
	// Outage says that a StepValue has failed because a service was unavailable. Since format 6.
	Outage bool
}

func (s *NewStep) needsFormat4() bool {
	return s.Replaces || s.Place != "" || s.RetryMillis != 0 || hasIdentity(s.Kind, s.Fingerprint, s.Scope)
}

func (s *NewStep) append(dst []byte) []byte {
	dst = append(wire.AppendString(dst, s.Name), uint8(s.Kind), packFlags(s.Relative, s.Streamed, s.Detached, s.Effect, s.ClockBehind, s.Retryable, s.Tries != 0, s.Publish))
	dst = wire.AppendInt(wire.AppendString(wire.AppendString(wire.AppendBytes(dst, s.Value), s.Error), s.Code), s.Millis)
	if s.Tries != 0 {
		dst = wire.AppendUint(dst, uint64(s.Tries))
	}
	if s.Kind != StepChild {
		return dst
	}
	return wire.AppendString(append(append(wire.AppendBytes(dst, s.Task), s.Child[:]...), s.Request[:]...), s.Fingerprint)
}

func (s *NewStep) read(r *wire.Reader) {
	s.Name, s.Kind = r.Text(), StepKind(r.U8())
	flags := r.U8()
	s.Publish = flags&128 != 0
	s.Relative, s.Streamed, s.Detached, s.Effect = flags&1 != 0, flags&2 != 0, flags&4 != 0, flags&8 != 0
	s.ClockBehind, s.Retryable = flags&16 != 0, flags&32 != 0
	s.Value, s.Error, s.Code, s.Millis = r.Bytes(), r.Text(), r.Text(), r.Int()
	if flags&64 != 0 {
		s.Tries = r.Uint32()
		if s.Tries == 0 {
			r.Fail("a step is flagged with zero tries")
		}
	}
	if s.Kind == StepChild {
		s.Task = r.Bytes()
		r.Fixed(s.Child[:])
		r.Fixed(s.Request[:])
		s.Fingerprint = r.Text()
	}
}

// SaveSteps adds steps to a held task: all of them or none. It leaves existing steps unchanged, except that
// it marks a signal as read and a child as reached. See [SavedSteps] for its outcome.
type SaveSteps struct {
	Claim
	Steps []NewStep
	Notes StepNotes // since format 4; applied after Steps
}

func (c *SaveSteps) CommandKind() wire.Kind {
	for i := range c.Steps {
		if c.Steps[i].Outage {
			return kindSaveStepsFormat6
		}
	}
	if c.Notes.Code != "" || len(c.Notes.Uncaught) > 0 {
		return kindSaveStepsFormat5
	}
	newer := !c.Notes.Empty()
	for i := range c.Steps {
		s := &c.Steps[i]
		retried := s.Retryable || s.Tries != 0
		if retried || s.Publish || s.Kind == StepUndo {
			return kindSaveStepsFormat5
		}
		newer = newer || s.needsFormat4()
	}
	if newer {
		return kindSaveStepsFormat4
	}
	return kindSaveSteps
}

// Append implements Command.
func (c *SaveSteps) Append(dst []byte) []byte {
	k := c.CommandKind()
	dst = wire.AppendUint(c.Claim.append(wire.AppendHead(dst, k)), uint64(len(c.Steps)))
	for i := range c.Steps {
		dst = c.Steps[i].append(dst)
	}
	if k == kindSaveSteps {
		return dst
	}
	for i := range c.Steps {
		s := &c.Steps[i]
		if s.Kind != StepChild {
			dst = wire.AppendString(dst, s.Fingerprint)
		}
		dst = wire.AppendInt(wire.AppendBool(wire.AppendString(dst, s.Scope), s.Replaces), s.RetryMillis)
		dst = wire.AppendString(dst, s.Place)
		if k == kindSaveStepsFormat6 {
			dst = wire.AppendBool(dst, s.Outage)
		}
	}
	if k != kindSaveStepsFormat4 {
		dst = wire.AppendStrings(wire.AppendString(dst, c.Notes.Code), c.Notes.Uncaught)
	}
	return c.Notes.append(dst)
}

func (c *SaveSteps) read(r *wire.Reader) {
	c.Claim.read(r)
	if n := r.Count(7); n > 0 {
		c.Steps = make([]NewStep, n)
	}
	for i := range c.Steps {
		c.Steps[i].read(r)
	}
	if r.Err == nil && wire.Kind(r.Data[1]) != kindSaveSteps {
		c.readNewerFields(r)
	}
	if r.Err == nil && c.CommandKind() != wire.Kind(r.Data[1]) {
		r.Fail("the steps belong to another command")
	}
}

func (c *SaveSteps) readNewerFields(r *wire.Reader) {
	for i := range c.Steps {
		s := &c.Steps[i]
		if s.Kind != StepChild {
			s.Fingerprint = r.Text()
		}
		s.Scope, s.Replaces, s.RetryMillis, s.Place = r.Text(), r.Bool(), r.Int(), r.Text()
		if wire.Kind(r.Data[1]) == kindSaveStepsFormat6 {
			s.Outage = r.Bool()
		}
	}
	if r.Err == nil && wire.Kind(r.Data[1]) != kindSaveStepsFormat4 {
		c.Notes.Code, c.Notes.Uncaught = r.Str(), wire.ReadStrings(r)
	}
	c.Notes.read(r)
}

// Suspend ends a lease without using an attempt. The task is submitted until Need of the named steps have
// finished.
//
//codec:text Names
type Suspend struct {
	Claim
	Names []string
	Need  uint32
}

// Signal finishes the first unfinished step among Name#1, Name#2 and so on, and creates it if necessary.
// The outcome's Detail is that step's name. If Name is a question, the outcome is [shard.IsQuestion].
//
//codec:text Name Key
type Signal struct {
	ID    shard.TaskID
	Name  string
	Key   string // required; a repeated name and key change nothing
	By    string
	Value []byte
}

// AnswerStep answers a question. The proposer has checked the caller and the value against the question
// that [Step].First identifies.
//
//codec:text Name
type AnswerStep struct {
	ID    shard.TaskID
	Name  string
	First uint32
	By    string
	Value []byte
}

// RetryFrom is a [Retry] that also deletes the named step and all later ones, except effects and signals.
//
//codec:text Step
type RetryFrom struct {
	Retry
	Step string
}
