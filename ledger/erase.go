package ledger

import "math"

// Erase deletes a finished task's payloads: input, context, description, result, error, hook inputs, snapshots,
// limit key, task checkpoint, handoff contexts, step values and files. Since format 3 it also deletes its gate,
// affinity key, notes and salt. Audit records are unaffected, because they hold only digests. The idempotency key
// still deduplicates. An erased task cannot be retried.
//
// [Tasks.Purgeable] tells the storage engine which files to replace. Existing backups keep the payloads.
type Erase struct {
	ID     TaskID
	By     string
	Reason string
}

func (*Erase) kind() kind { return kindErase }

// Append implements Command.
func (c *Erase) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindErase), c.ID[:]...)
	return appendString(appendString(dst, c.By), c.Reason)
}

func (c *Erase) read(r *reader) {
	r.fixed(c.ID[:])
	c.By, c.Reason = r.string(), r.text()
}

// decideAudit applies erase, evict and audit format commands.
func (t *Tasks) decideAudit(k kind, r *reader) Outcome {
	if k == kindErase {
		var c Erase
		c.read(r)
		t.mustReadAll(r)
		return t.erase(&c)
	}
	if k == kindEvict {
		var c Evict
		c.read(r)
		t.mustReadAll(r)
		return t.evict(&c, false)
	}
	if k == kindEvictSettled {
		var c EvictSettled
		c.read(r)
		t.mustReadAll(r)
		return t.evict((*Evict)(&c), true)
	}
	var c AuditFormat
	c.read(r)
	t.mustReadAll(r)
	return t.journal.setFormat(&c, t.index, t.now)
}

func (t *Tasks) erase(c *Erase) Outcome {
	if len(c.By) > maxNameBytes || len(c.Reason) > maxErrorBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the reason or the caller name is too long"}
	}
	i, e := t.find(c.ID)
	if e != nil && i == 0 { // copy: hooksOf calls find, which overwrites t.scratch
		own := *e
		e = &own
	}
	switch {
	case e == nil:
		return t.eraseEvicted(c)
	case e.ended == endErased && (t.journal.rules < Format3 || !e.gated()): // format 2 kept the gate
		t.purge(c.ID) // an earlier release may have erased it
		t.eraseNotes(c.ID)
		return e.outcome(OK, true)
	case !e.state.Terminal():
		return e.outcome(BadState, false)
	}
	hooks, open := t.hooksOf(e)
	if open {
		return Outcome{Code: BadState, ID: c.ID, State: e.state, Detail: "its rollback or verify task has not finished"}
	}
	for _, h := range hooks { // hook contexts contain copies of the input and result
		if k, v := t.find(h); v != nil && v.ended != endErased {
			t.erasePayload(k, v, c)
		} else {
			t.purge(h)
		}
	}
	e = t.erasePayload(i, e, c)
	return e.outcome(OK, false)
}

// eraseEvicted erases what is left of a task that retention has deleted.
func (t *Tasks) eraseEvicted(c *Erase) Outcome {
	t.purge(c.ID)
	fleet, found := t.eraseNotes(c.ID)
	if !found {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	t.journal.write(&Record{Verb: VerbErase, Index: t.index, TimeMillis: t.now, Task: c.ID, Fleet: fleet, Actor: c.By, Detail: t.recordText(c.Reason)})
	return Outcome{ID: c.ID}
}

// purge asks for the older versions of a task's rows to be removed from the disk. That includes the whole payload
// store, because the keys of payloads that the task replaced earlier are unknown.
func (t *Tasks) purge(id TaskID) {
	p := &t.payloads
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
	if t.journal.rules >= Format3 {
		s.Affinity, s.AffinityWaitMillis = "", 0
		t.eraseNotes(e.id)
		e.eraseTerms()
	}
	t.purge(e.id)
	t.dropFields(e, t.payloads.noteErased)
	t.eraseSteps(i, e)
	t.slab.bytes -= len(e.spec)
	e.spec, e.result, e.err, e.ended = s.Append(nil), nil, "", endErased
	t.slab.bytes += len(e.spec)
	if x := e.x; x != nil {
		x.Terms.Verify.Input, x.Terms.Rollback.Input, x.Terms.Snapshot, x.Snapshot, x.Saved.State = nil, nil, nil, nil, nil
		x.Terms.Limit = x.Terms.Limit.withoutKey()
		for i := range x.Handoffs {
			x.Handoffs[i].Pack, x.Handoffs[i].Reason = nil, ""
		}
	}
	e.updated = t.now
	t.touch(i, e)
	t.rec = Record{Verb: VerbErase, Actor: c.By, Detail: t.recordText(c.Reason)}
	t.record(e, e.state, e.state)
	return e
}
