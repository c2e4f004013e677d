package task

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Erase deletes a finished task's payloads: input, context, description, result, error, hook inputs, snapshots,
// limit key, task checkpoint, handoff contexts, step values and files. Since format 3 it also deletes its gate,
// affinity key, notes and salt. Audit records are unaffected, because they hold only digests. The idempotency key
// still deduplicates. An erased task cannot be retried.
//
// [Tasks.Purgeable] tells the storage engine which files to replace. Existing backups keep the payloads.
//
//codec:text Reason
type Erase struct {
	ID     shard.TaskID
	By     string
	Reason string
}

func (t *Tasks) erase(c *Erase) shard.Outcome {
	if len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason or the caller name is too long"}
	}
	i, e := t.find(c.ID)
	if e != nil && i == 0 { // copy: hooksOf calls find, which overwrites t.scratch
		own := *e
		e = &own
	}
	switch {
	case e == nil:
		return t.eraseEvicted(c)
	case e.ended == endErased && (t.journal.Rules < shard.Format3 || !e.gated()): // format 2 kept the gate
		t.purge(c.ID) // an earlier release may have erased it
		t.eraseNotes(c.ID)
		return e.outcome(shard.OK, true)
	case !e.state.Terminal():
		return e.outcome(shard.BadState, false)
	}
	hooks, open := t.hooksOf(e)
	if open {
		return shard.Outcome{Code: shard.BadState, ID: c.ID, State: e.state, Detail: "its rollback or verify task has not finished"}
	}
	for _, h := range hooks { // hook contexts contain copies of the input and result
		if k, v := t.find(h); v != nil && v.ended != endErased {
			t.erasePayload(k, v, c)
		} else {
			t.purge(h)
		}
	}
	e = t.erasePayload(i, e, c)
	return e.outcome(shard.OK, false)
}

// eraseEvicted erases what is left of a task that retention has deleted.
func (t *Tasks) eraseEvicted(c *Erase) shard.Outcome {
	t.purge(c.ID)
	fleet, found := t.eraseNotes(c.ID)
	if its, pruned := t.erasePruned(c.ID); pruned {
		fleet, found = its, true
	}
	if !found {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	t.journal.Write(&shard.Record{Verb: shard.VerbErase, Index: t.index, TimeMillis: t.now, Task: c.ID, Fleet: fleet, Actor: c.By, Detail: t.recordText(c.Reason)})
	return shard.Outcome{ID: c.ID}
}

// purge asks for the older versions of a task's rows to be removed from the disk. That includes the whole payload
// store, because the keys of payloads that the task replaced earlier are unknown.
func (t *Tasks) purge(id shard.TaskID) {
	p := &t.store.payloads
	p.notePurged(prefixRange(prefixPayload))
	for _, prefix := range []byte{prefixOpen, prefixEnded, prefixTombstone} {
		key := appendRowKey(nil, prefix, (*[16]byte)(&id))
		p.notePurged(key, key)
	}
	first, last := stepKey(id, 0), stepKey(id, math.MaxUint32)
	p.notePurged(first[:], last[:])
}

// eraseTerms deletes the gate, the salt and the keys of handoffs.
func (e *entry) eraseTerms() {
	x := e.x
	if x == nil {
		return
	}
	if x.Terms.Salt != ([16]byte{}) {
		e.request = shortRequest(&e.request)
	}
	x.Terms.Gate, x.Terms.Salt, x.Checks = nil, [16]byte{}, nil
	for i := range x.Handoffs {
		x.Handoffs[i].Key = ""
	}
}

// erasePayload clears one finished task's payloads and writes an audit record.
func (t *Tasks) erasePayload(i uint32, e *entry, c *Erase) *entry {
	if i == 0 { // reload from the checkpoint
		i, e = t.keep(e)
	}
	s, err := decodeSpec(e.spec)
	if err != nil {
		panic("ledger: invariant: task " + e.id.String() + " in memory: " + err.Error())
	}
	s.Input, s.Context, s.Description, s.Rollback, s.Verify = nil, nil, "", nil, nil
	if t.journal.Rules >= shard.Format3 {
		s.Affinity, s.AffinityWaitMillis = "", 0
		t.eraseNotes(e.id)
		e.eraseTerms()
	}
	t.purge(e.id)
	t.dropFields(e, t.store.payloads.noteErased)
	t.eraseSteps(i, e)
	t.slab.setSpec(e, s.Append(nil))
	e.result, e.err, e.ended = nil, "", endErased
	e.cause = 0
	e.patch = nil
	if x := e.x; x != nil {
		x.Terms.Verify.Input, x.Terms.Rollback.Input, x.Terms.Snapshot, x.Snapshot, x.Saved.State = nil, nil, nil, nil, nil
		x.Terms.Limit = x.Terms.Limit.withoutKey()
		for i := range x.Handoffs {
			x.Handoffs[i].Pack, x.Handoffs[i].Reason = nil, ""
		}
	}
	e.updated = t.now
	t.touch(i, e)
	t.rec = shard.Record{Verb: shard.VerbErase, Actor: c.By, Detail: t.recordText(c.Reason)}
	t.record(e, e.state, e.state)
	return e
}

// MaxErased is the maximum number of tasks in an [EraseCopies].
const MaxErased = 1 << 12

// EraseCopies follows [Erase] in every task shard. It deletes the messages about the tasks. It also has the shard's
// files purged, because earlier messages, reservations and commands from other shards may hold the tasks' text.
type EraseCopies struct{ Tasks []shard.TaskID }

func (t *Tasks) eraseCopies(c *EraseCopies) shard.Outcome {
	if len(c.Tasks) > MaxErased || slices.Contains(c.Tasks, shard.TaskID{}) {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("more than %d tasks, or a task ID is missing", MaxErased)}
	}
	t.mail.erase(c.Tasks)
	for _, prefix := range []byte{prefixMessage, prefixReservation, prefixOutbox, prefixLimitKey, prefixLimitRequest} {
		t.store.payloads.notePurged(prefixRange(prefix))
	}
	return shard.Outcome{}
}

// copyKeyPrefix starts the idempotency key of a task that holds a copy of its parent's data, and is erased with it.
const copyKeyPrefix = "copy-of-parent:"

// createFrom applies the Submit or Declare of a child or fork of origin.
func (t *Tasks) createFrom(origin shard.TaskID, task []byte) shard.Outcome {
	t.origin = origin
	defer func() { t.origin = shard.TaskID{} }()
	return t.decide(&wire.Reader{Data: task, Alias: true, Names: &t.names.Interner})
}

// originOf returns the [shard.Record].Origin of a task that is being created. A parent that was only named is none.
func (t *Tasks) originOf(e *entry, v *specView) shard.TaskID {
	switch {
	case t.journal.Rules < shard.Format4:
		return shard.TaskID{}
	case e.x != nil && e.x.Role != RoleNone, bytes.HasPrefix(v.key, []byte(copyKeyPrefix)):
		return v.parent
	case t.journal.Rules >= shard.Format5 && t.origin.IsZero():
		return createdIn(v.provenance)
	}
	return t.origin
}

// Derived returns the tasks that were created from a task's data: its verify, rollback and check tasks, which
// [Erase] includes, and the tasks that its steps wait for.
func (t *Tasks) Derived(id shard.TaskID) (hooks, children []shard.TaskID, err error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil {
		return nil, nil, err
	}
	for seq, last := e.steps.past().base, e.steps.summary().Seq; seq < last; seq++ {
		s, err := t.stepRows.at(e, seq+1)
		if err != nil {
			return nil, nil, err
		}
		if s != nil && !s.Child.IsZero() {
			children = append(children, s.Child)
		}
	}
	for next := []*entry{e}; len(next) > 0; next = next[1:] {
		if next[0].x == nil {
			continue
		}
		for _, role := range []Role{RoleVerify, RoleRollback, RoleCheck} {
			id := next[0].x.hook(role)
			if id.IsZero() || slices.Contains(hooks, id) {
				continue
			}
			h, err := t.peekEntry(id)
			if err != nil {
				return nil, nil, err
			}
			if h != nil && e.x.Role == RoleNone {
				hooks, next = append(hooks, id), append(next, h)
			}
		}
	}
	return hooks, children, nil
}

// The digest of a short input, such as one person's ID, can be found by guessing. The records of a task with
// [Terms].Salt therefore hold salted digests, which nobody can test once [Erase] has deleted the salt.

// Sensitive reports whether a data classification may describe personal data. Unknown classes do.
func Sensitive(class string) bool {
	return class != "" && !strings.EqualFold(class, "public") && !strings.EqualFold(class, "internal")
}

// SaltedDigest returns the digest that a record holds in place of d: the SHA-256 of the salt followed by d.
// It returns d if either is zero.
func SaltedDigest(salt [16]byte, d [32]byte) [32]byte {
	if salt == ([16]byte{}) || d == ([32]byte{}) {
		return d
	}
	return sha256.Sum256(append(salt[:], d[:]...))
}

// saltedRecord returns a copy of a record with salted digests.
func saltedRecord(r *shard.Record, salt [16]byte) *shard.Record {
	x := *r
	x.RequestDigest, x.ResultDigest, x.ParamsDigest = SaltedDigest(salt, x.RequestDigest), SaltedDigest(salt, x.ResultDigest), SaltedDigest(salt, x.ParamsDigest)
	x.Detail = wire.ReplaceErrorDigests(x.Detail, func(d [32]byte) [32]byte { return SaltedDigest(salt, d) })
	return &x
}

// shortRequest returns the part of a request hash that an erased task with a salt keeps. One byte still detects
// most reuses of an idempotency key, and identifies nobody.
func shortRequest(h *[32]byte) [32]byte { return [32]byte{0: h[0], 31: 1} }

// IsShortRequest reports whether a task's request hash was shortened by [Erase], and is therefore no digest.
func IsShortRequest(h [32]byte) bool { return h == shortRequest(&h) }

// hasRequest reports whether the task was created by a request with the given hash.
func (e *entry) hasRequest(h *[32]byte) bool { return e.request == *h || e.request == shortRequest(h) }
