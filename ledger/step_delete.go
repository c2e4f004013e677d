package ledger

// eachStep calls fn for the steps that a task has now, in the order of their Seq. fn may change or delete its step.
func (t *Tasks) eachStep(e *entry, fn func(*Step)) {
	if e.steps == nil {
		return
	}
	for seq := range e.steps.seq {
		if s := mustRead(t.stepAt(e, seq+1)); s != nil {
			fn(s)
		}
	}
}

// clearStep removes the value, error, question and file content from s, and passes each stored payload to note.
func (t *Tasks) clearStep(e *entry, s *Step, note func(TaskID, slot, *payloadRef)) {
	t.countStepBytes(e, -s.size(), 0)
	if p := &s.stored; p.ref.size > 0 {
		note(e.id, p.slot, &p.ref)
		t.payloads.delete(e.id, p.slot, &p.ref)
	}
	t.dropParts(e, s, note)
	s.Value, s.stored, s.Error, s.Question = nil, stepPayload{}, "", nil
}

// deleteStep deletes a step with its payloads and index entries.
func (t *Tasks) deleteStep(e *entry, s *Step) {
	x := e.steps
	t.payloads.freedBytes += int64(len(s.Value) + len(s.Name) + deletedRowBytes)
	t.clearStep(e, s, t.payloads.noteEvicted)
	t.payloads.set(stepKey(e.id, s.Seq), nil)
	t.payloads.set(indexKey(e.id, indexName, s.Name), nil)
	if s.Kind == StepSignal {
		t.payloads.set(indexKey(e.id, indexSignals, s.signalName()), nil)
		t.payloads.set(indexKey(e.id, indexSignalKey, signalKey(s.signalName(), s.key)), nil)
	}
	x.removeOpen(s.Seq)
	x.count--
	x.sum = mix(x.sum, uint64(s.Seq))
}

// evictSteps deletes all steps of a task that is being evicted.
func (t *Tasks) evictSteps(e *entry) {
	t.eachStep(e, func(s *Step) { t.deleteStep(e, s) })
	e.steps = nil
}

// eraseSteps clears the payloads of a task's steps. Their names, states and times remain.
func (t *Tasks) eraseSteps(i uint32, e *entry) {
	if !e.hasSteps() {
		return
	}
	t.eachStep(e, func(s *Step) {
		t.clearStep(e, s, t.payloads.noteErased)
		if s.Kind == StepSignal {
			t.payloads.set(indexKey(e.id, indexSignalKey, signalKey(s.signalName(), s.key)), nil)
		}
		s.Fingerprint, s.request, s.key = "", [32]byte{}, ""
		t.writeStep(i, e, s)
	})
}

func (t *Tasks) retryFrom(c *RetryFrom) Outcome {
	_, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	s := t.stepNamed(e, c.Step)
	if s == nil {
		return e.rejectStep(Invalid, "from_step: the task has no step %.80q", c.Step)
	}
	return t.retry(&c.Retry, s.First)
}

// retrySteps prepares a task's steps for a retry. It deletes the failed steps, the children that the task released
// when it finished and, unless from is 0, the steps that were created by that change or later. A signal that was sent
// stays. So does an effect; if it had failed, its step is opened again, because the effect may have been retried since.
func (t *Tasks) retrySteps(i uint32, e *entry, from uint32) {
	if e.steps != nil {
		e.steps.forgiven = 0 // the retry has reset the attempts
	}
	if from > 0 {
		e.steps.rewinds++
	}
	t.eachStep(e, func(s *Step) {
		switch effect := s.Effect && (s.State == StepOpen || !s.Child.IsZero()); {
		case s.Kind == StepSignal && s.State == StepDone, effect && s.State != StepFailed:
		case effect:
			t.clearStep(e, s, t.payloads.noteEvicted)
			s.Code, s.By, s.First = "", "", e.steps.seq+1 // a late report of the earlier failure must not match
			t.openStep(i, e, s, false)
			t.requestChild(e, &Spawn{StepRef: StepRef{e.id, s.Name, s.First}, Child: s.Child})
		case s.State == StepFailed || from > 0 && s.First >= from, s.Kind == StepChild && s.State == StepOpen && !s.Detached:
			t.deleteStep(e, s)
		}
	})
}
