package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// FilePart appends a part to a file of a held task. Part 0 with a higher epoch or Upload replaces an unfinished
// file. The outcome is replayed if the part is stored already or the file is finished. A part without Data and
// Value deletes the unfinished file of its upload.
//
//codec:text Name
type FilePart struct {
	Claim
	Name   string
	Upload uint64 // identifies one upload, and increases with time
	Index  uint32
	Data   []byte // FilePartBytes long, except in the last part
	Value  []byte // set only in the last part: the JSON that describes the file
}

// valid runs the checks that do not depend on the state of the file.
func (c *FilePart) valid() bool {
	last := len(c.Value) > 0
	return c.Name != "" && len(c.Name) <= wire.MaxNameBytes && len(c.Value) < StoredPayloadBytes &&
		(len(c.Data) == FilePartBytes || last && len(c.Data) < FilePartBytes || c.Discards())
}

// Discards reports whether c deletes the parts of its upload instead of adding one.
func (c *FilePart) Discards() bool { return len(c.Data) == 0 && len(c.Value) == 0 }

func (t *Tasks) filePart(c *FilePart) shard.Outcome {
	if !c.valid() {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the file's name, description or part has an invalid size"}
	}
	i, e, o := t.checkStepClaim(&c.Claim, shard.VerbStep, endNone)
	if e == nil {
		return o
	}
	s := t.stepRows.named(e, c.Name)
	restart := s == nil || s.upload != c.Upload
	switch {
	case c.Discards():
		if !restart && s.Kind == StepFile && s.State == StepOpen {
			t.deleteStep(e, s)
			t.touch(i, e)
		}
		return e.outcome(shard.OK, false)
	case s != nil && s.Kind != StepFile:
		return e.rejectStep(shard.StepDiffers, "step %.80q was saved as a %s and is now a file", c.Name, s.Kind)
	case s != nil && (s.State != StepOpen || !restart && int(c.Index) < len(s.parts)):
		return e.outcome(shard.OK, true)
	case restart && (c.Index > 0 || s != nil && c.Upload < s.upload && c.Epoch == e.steps.epoch && s.By == c.Agent), !restart && int(c.Index) > len(s.parts):
		return e.rejectStep(shard.InProgress, "another upload of file %.80q has replaced this one", c.Name)
	}
	if o = e.checkFileRoom(c, s, restart); o.Code != shard.OK {
		return o
	}
	if s == nil {
		s = &Step{Name: c.Name, Kind: StepFile, OpenMillis: t.now}
		t.openStep(i, e, s, dueBasis{})
	}
	if restart {
		t.dropParts(e, s, t.store.payloads.noteEvicted)
		s.upload, s.By = c.Upload, c.Agent
	}
	if len(c.Data) > 0 {
		s.parts = append(s.parts, t.storePayload(e, c.Data))
		t.countStepBytes(e, 0, int64(len(c.Data)))
	}
	if e.steps.epoch = c.Epoch; len(c.Value) == 0 {
		t.writeStep(i, e, s)
		return e.outcome(shard.OK, false)
	}
	t.rec = shard.Record{Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch}
	t.finishStep(i, e, s, c.Value)
	e.progressed(c.Epoch)
	return e.outcome(shard.OK, false)
}

// checkFileRoom rejects a part that would exceed a limit. s is the unfinished file, or nil.
func (e *entry) checkFileRoom(c *FilePart, s *Step, restart bool) shard.Outcome {
	total, added := int64(len(c.Data)), 1
	if e.steps != nil {
		total += e.steps.fileBytes
	}
	if s != nil {
		if added = 0; restart {
			total -= s.FileBytes()
		}
	}
	switch {
	case int64(c.Index)*FilePartBytes+int64(len(c.Data)) > MaxFileBytes:
		return e.rejectStep(shard.StepTooLarge, "file %.80q exceeds the limit of %d bytes", c.Name, MaxFileBytes)
	case total > MaxTaskFileBytes:
		return e.rejectStep(shard.StepTooLarge, "the files of a task are limited to %d bytes in total", MaxTaskFileBytes)
	}
	return e.checkRoom(added, int64(len(c.Value)))
}

// dropParts deletes a file's content, and passes each part to note.
func (t *Tasks) dropParts(e *entry, s *Step, note func(shard.TaskID, slot, *payloadRef)) {
	t.countStepBytes(e, 0, -s.FileBytes())
	for k := range s.parts {
		p := &s.parts[k]
		note(e.id, p.slot, &p.ref)
		t.store.payloads.delete(e.id, p.slot, &p.ref)
	}
	s.parts = nil
}
