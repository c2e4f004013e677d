package ledger

// Erase deletes a finished task's payloads: input, context, description, result, error, hook
// inputs, snapshots, limit key, task checkpoint, step values and files. The audit log is unaffected, because it holds only their
// digests. The request hash is kept, so the idempotency key still deduplicates. An erased task
// cannot be retried.
//
// The payloads remain in the raft log until it is truncated after later state checkpoints. They
// also remain in existing backups. See [Tasks.Reclaimable] for the state's own files.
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
		return Outcome{Code: NotFound, ID: c.ID}
	case e.ended == endErased:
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
		}
	}
	e = t.erasePayload(i, e, c)
	return e.outcome(OK, false)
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
