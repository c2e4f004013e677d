package task

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/lists"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Data moves between tasks as results, states and messages, and the controls on it must move with it. There is one rule:
// a task that receives data takes on its sensitive classes. [DataClasses] says which those are, and takeClasses adds
// them. Invariants:
//
//   - A task has the classes before it can see the data. A child's classes arrive in the same command as its outcome.
//   - They are stored in the task's provenance and terms, where every control reads them. They are never removed.
//   - Only a result class lowers them, and only for a result. A node takes it from the handler's declaration.
//
// Keyed states follow the rule since format 5; see keyed_classes.go. Everything else does since format 6.

// maxTakenClasses limits the classes of a task. No credential allows that many, and the task can create no other.
const maxTakenClasses = 2 * shard.MaxRequesters

// DataClasses are the classes of a task.
type DataClasses struct {
	Own       string   // see [Terms]
	Inherited []string // see [shard.Provenance].Classes
	Result    string   // see [shard.Provenance].ResultClass
}

// Sensitive returns the classes that go with the task's messages, values and files.
func (c DataClasses) Sensitive() []string {
	return keepSensitive(lists.Union(slices.Clone(c.Inherited), c.Own))
}

// OfOutcome returns the classes that go with a task's result or error. An empty outcome has none.
func (c DataClasses) OfOutcome(state shard.State, result []byte, failure string) []string {
	completed := state == shard.StateCompleted
	switch {
	case IsNull(result) && (completed || failure == "" || state == shard.StateCancelled):
		return nil
	case completed && c.Result != "":
		return keepSensitive([]string{c.Result})
	}
	return c.Sensitive()
}

// IsNull reports whether a JSON value is missing or null.
func IsNull(value []byte) bool {
	value = bytes.TrimSpace(value)
	return len(value) == 0 || string(value) == "null"
}

func keepSensitive(classes []string) []string {
	return slices.DeleteFunc(classes, func(class string) bool { return !Sensitive(class) })
}

// DataClasses returns the task's classes.
func (t *Task) DataClasses() DataClasses { return classesIn(t.Spec.Provenance, t.Txn) }

func (e *entry) dataClasses() DataClasses {
	var v specView
	r := wire.NewReader(e.spec)
	v.readScheduling(&r)
	return classesIn(v.provenance, e.x)
}

// classesIn allocates nothing for a task without classes. x may be nil.
func classesIn(provenance []byte, x *Txn) (c DataClasses) {
	if x != nil {
		c.Own = x.Terms.Classification
	}
	if r := wire.NewReader(provenance); skipToClasses(&r) {
		c.Inherited = wire.ReadStrings(&r)
		c.Result = wire.ReadResultClass(&r)
	}
	return c
}

// saltFor returns a salt for the tasks that receive e's data, or zero if e has none.
func (e *entry) saltFor() [16]byte {
	if e.x == nil {
		return [16]byte{}
	}
	return deriveSalt(e.x.Terms.Salt, e.id)
}

// deriveSalt returns a salt that does not reveal the given one, or zero if that is zero.
func deriveSalt(salt [16]byte, id shard.TaskID) [16]byte {
	if salt == ([16]byte{}) {
		return salt
	}
	sum := sha256.Sum256(append(salt[:], id[:]...))
	return [16]byte(sum[:])
}

// takeClasses adds classes to a task in memory. Its records are salted from now on, if salt is set.
func (t *Tasks) takeClasses(e *entry, classes []string, salt [16]byte) {
	if len(classes) == 0 {
		return
	}
	s := mustRead(decodeSpec(e.spec))
	p := shard.DecodeProvenance(s.Provenance)
	p.Classes = lists.Union(classes, p.Classes...)
	t.replaceProvenance(e, &s, &p)
	if e.x == nil {
		e.x = &Txn{}
	}
	terms := &e.x.Terms
	for _, class := range classes {
		if Sensitive(class) && !Sensitive(terms.Classification) {
			terms.Classification = class
		}
	}
	if terms.Salt == ([16]byte{}) {
		terms.Salt = deriveSalt(salt, e.id)
	}
}

// Lacks returns those of the given classes that the task does not have.
func (c DataClasses) Lacks(classes []string) []string {
	return slices.DeleteFunc(slices.Clone(classes), func(class string) bool { return class == c.Own || slices.Contains(c.Inherited, class) })
}

// receiveClasses is takeClasses for an existing task, with a record. It reports whether any class was new.
func (t *Tasks) receiveClasses(i uint32, e *entry, classes []string, salt [16]byte) bool {
	if len(classes) == 0 || e.ended == endErased {
		return false
	}
	has := e.dataClasses()
	added := lists.Union(nil, has.Lacks(classes)...)
	added = added[:min(len(added), max(maxTakenClasses-len(has.Inherited), 0))]
	if len(added) == 0 {
		return false
	}
	t.touch(i, e)
	t.takeClasses(e, lists.Union(added, has.Own), salt) // a keyed run must still be joined by the messages of its former class
	t.rec = shard.Record{Verb: shard.VerbStep, Detail: wire.Cut(t.recordText("took on the data classes "+strings.Join(added, ", ")), wire.MaxDetailBytes)}
	t.record(e, e.state, e.state)
	return true
}

// replaceProvenance rewrites the spec s of a task in memory.
func (t *Tasks) replaceProvenance(e *entry, s *Spec, p *shard.Provenance) {
	s.Provenance = p.Encode()
	spec := s.Append(nil)
	t.slab.setSpec(e, spec)
	if e.waiting != 0 { // its size has changed
		t.waiting.update(e)
	}
	var v specView
	v.read(new(wire.NewReader(spec)))
	e.flags |= v.related()
}

// TakeClasses gives an unfinished task the sensitive classes of data that it is about to receive. With a Report, it is
// the cross-shard message for a child's sensitive outcome, and applies only if the report does.
type TakeClasses struct {
	ID      shard.TaskID
	Classes []string
	Salt    [16]byte
	Report  *ChildReport // its Parent is ID
}

// Append implements Command.
func (c *TakeClasses) Append(dst []byte) []byte {
	dst = wire.AppendStrings(append(wire.AppendHead(dst, kindTakeClasses), c.ID[:]...), c.Classes)
	dst = append(dst, c.Salt[:]...)
	var report []byte
	if c.Report != nil {
		report = c.Report.Append(nil)
	}
	return wire.AppendBytes(dst, report)
}

func (c *TakeClasses) read(r *wire.Reader) {
	r.Fixed(c.ID[:])
	c.Classes = wire.ReadStrings(r)
	r.Fixed(c.Salt[:])
	report := r.View()
	if len(report) > 1 && wire.Kind(report[1]) == kindChildReport {
		inner, _ := DecodeCommand(report)
		c.Report, _ = inner.(*ChildReport)
	}
	if len(report) > 0 && c.Report == nil {
		r.Fail("the report is invalid")
	}
}

func (t *Tasks) applyTakeClasses(c *TakeClasses) shard.Outcome {
	if slices.ContainsFunc(c.Classes, func(class string) bool { return len(class) > wire.MaxNameBytes || !Sensitive(class) }) {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "a data class is too long, or is not sensitive"}
	}
	if c.Report != nil {
		return t.childReport(c.Report, c.Classes, c.Salt)
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.state.Terminal():
		return e.outcome(shard.TaskFinished, false)
	}
	return e.outcome(shard.OK, !t.receiveClasses(i, e, c.Classes, c.Salt))
}

// sendOutcome reports a finished task to a parent's step, with the classes of its outcome.
func (t *Tasks) sendOutcome(e *entry, to StepRef) {
	r := t.reportOf(e, to)
	var classes []string
	if t.journal.Rules >= shard.Format6 {
		classes = e.dataClasses().OfOutcome(e.state, r.Value, e.err)
	}
	switch shard := to.Parent.Shard(); {
	case len(classes) == 0:
		t.sendReport(r)
	case shard == t.shard:
		t.childReport(r, classes, e.saltFor())
	default:
		t.outbox.send(shard, &TakeClasses{ID: to.Parent, Classes: classes, Salt: e.saltFor(), Report: r})
	}
}
