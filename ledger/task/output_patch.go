package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A worker derives a result from a command's output, and loses white space or invalid bytes in doing so. An output patch
// is the worker's record of the difference. The ledger does not interpret it. Invariants:
//
//   - A patch is stored by the command that stores its result, and is deleted whenever that result is replaced or deleted.
//   - It changes no decision and counts towards no quota. The proposer limits its size relative to the result.

// endingPatched is set in the ending byte of a row that ends with an output patch.
const endingPatched = 0x08

// The endings must stay below that bit.
const _ = uint8(endingPatched - endingEnd)

// WithOutputPatch applies a settlement, and stores Patch if the settlement stores a result. Since format 8.
type WithOutputPatch struct {
	Patch   string
	Command shard.Command // a Complete, Judged, JudgedVerification or EndAttempt, which may be Compressed
}

// Append implements Command.
func (c *WithOutputPatch) Append(dst []byte) []byte {
	var inner []byte
	if c.Command != nil {
		inner = c.Command.Append(nil)
	}
	return wire.AppendBytes(wire.AppendString(wire.AppendHead(dst, kindWithOutputPatch), c.Patch), inner)
}

func (c *WithOutputPatch) read(r *wire.Reader) {
	c.Patch = string(r.View())
	inner := r.View()
	if len(inner) > 1 && wire.Kind(inner[1]) != kindWithOutputPatch {
		c.Command, _ = DecodeCommand(inner)
	}
	if _, ok := c.task(); len(inner) > 0 && !ok {
		r.Fail("the command cannot have an output patch")
	}
}

func (c *WithOutputPatch) task() (shard.TaskID, bool) {
	switch inner := Unwrap(c.Command).(type) {
	case *Complete:
		return inner.ID, true
	case *Judged:
		return inner.ID, true
	case *JudgedVerification:
		return inner.ID, true
	case *EndAttempt:
		return inner.ID, true
	}
	return shard.TaskID{}, false
}

// pendingPatch is the patch of the command that is being applied. That command may also set the results of other tasks.
type pendingPatch struct {
	task  shard.TaskID
	patch *string
}

// of returns the patch that goes with a new result of the given task, or nil.
func (p *pendingPatch) of(id shard.TaskID) *string {
	if p.patch == nil || p.task != id {
		return nil
	}
	return p.patch
}

func (t *Tasks) withOutputPatch(c *WithOutputPatch) shard.Outcome {
	id, ok := c.task()
	if !ok || c.Patch == "" {
		return shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the command or its output patch is missing"}
	}
	t.patch = pendingPatch{id, new(c.Patch)}
	o := t.decide(&wire.Reader{Data: c.Command.Append(nil), Alias: true, Names: &t.names.Interner})
	t.patch = pendingPatch{}
	return o
}

// outputPatch returns the task's patch, or "".
func (e *entry) outputPatch() string {
	if e.patch == nil {
		return ""
	}
	return *e.patch
}
