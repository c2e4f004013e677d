package ledger

import (
	"crypto/sha256"
	"slices"
)

// A state carries data from one run to the next, whoever sends the next message. Like a child, a run therefore
// inherits the data classes of the runs that wrote its state, and its audit records are salted if theirs were.

// saveState makes a run's result or next input the state of its key.
func (t *Tasks) saveState(k *keyHead, e *entry, state []byte) {
	t.setKeyState(k, state)
	if k.stateBytes == 0 {
		return
	}
	k.classes = new(mustRead(decodeSpec(e.spec))).InheritedClasses()
	if e.x != nil {
		k.classes = union(k.classes, e.x.Terms.Classification)
		k.salt = deriveSalt(e.x.Terms.Salt, e.id)
	}
	k.classes = k.classes[:min(len(k.classes), MaxRequesters)]
}

// inheritClasses gives a run the data classes of the state that it is about to read.
func (t *Tasks) inheritClasses(k *keyHead, e *entry) {
	if len(k.classes) == 0 {
		return
	}
	s := mustRead(decodeSpec(e.spec))
	p := DecodeProvenance(s.Provenance)
	p.Classes = union(k.classes, p.Classes...)
	t.replaceProvenance(e, &s, &p)
	if e.x == nil {
		e.x = &Txn{}
	}
	terms := &e.x.Terms
	for _, class := range k.classes {
		if Sensitive(class) && !Sensitive(terms.Classification) {
			terms.Classification = class
		}
	}
	if terms.Salt == ([16]byte{}) {
		terms.Salt = deriveSalt(k.salt, e.id)
	}
}

// KeyClasses returns the sensitive data classes that a new message may meet in its run: those of the key's state, of
// its open and retried runs, and of its unread messages.
func (t *Tasks) KeyClasses(ref KeyRef, nowMillis int64) ([]string, error) {
	k, err := t.readKeyHead(ref.Hash())
	if err != nil || k.expired(nowMillis) {
		return nil, wrapCold(t.shard, err)
	}
	classes := k.classes
	for i := range k.mailbox {
		classes = union(classes, k.mailbox[i].classes...)
	}
	for _, id := range append(k.queued, k.open) {
		run, _, err := t.Peek(id)
		if err != nil {
			return nil, err
		}
		classes = union(classes, run.Spec.InheritedClasses()...)
		if run.Txn != nil {
			classes = union(classes, run.Txn.Terms.Classification)
		}
	}
	return keepSensitive(classes), nil
}

func (m *keyMessage) sensitiveClasses() []string {
	run, declared := decodeRun(m.Task)
	if !declared {
		return nil
	}
	return keepSensitive(union(run.Spec.InheritedClasses(), run.Terms.Classification))
}

func keepSensitive(classes []string) []string {
	return slices.DeleteFunc(classes, func(class string) bool { return !Sensitive(class) })
}

// deriveSalt returns a salt that does not reveal the given one, or zero if that is zero.
func deriveSalt(salt [16]byte, id TaskID) [16]byte {
	if salt == ([16]byte{}) {
		return salt
	}
	sum := sha256.Sum256(append(salt[:], id[:]...))
	return [16]byte(sum[:])
}

// replaceProvenance rewrites the spec s of a task in memory.
func (t *Tasks) replaceProvenance(e *entry, s *Spec, p *Provenance) {
	s.Provenance = p.Encode()
	spec := s.Append(nil)
	t.slab.bytes += len(spec) - len(e.spec)
	e.spec = spec
	var v specView
	v.read(new(newReader(spec)))
	e.flags |= v.related()
}
