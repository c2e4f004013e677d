package task

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Workflows that use the same idempotency key share one child, but each has its own undo step. The child therefore keeps
// its callers, and a rollback must win an [UndoClaim] at the child before it undoes it. Invariants, since format 6:
//
//   - A child grants one claim, and only when no other caller is open or has completed.
//   - Whoever submitted a child directly is a caller too, and leaves only with the rollback of its session.
//   - A caller does not report its end. The child asks each one when it is claimed, so a child with one caller costs nothing.
//   - A caller that gives up a child does not use its saved result again. Its retry repeats the call.
//   - The child's first verdict on a claim is final, so a repeated message cannot win a claim that nobody waits for.
//   - An undo does not wait for a detached child, nor stop it. Such a claim is recorded only in the list of callers.
//   - A call that finds a claimed child waits for the undo, and is then repeated. The node gives it the next key.
//
// This file has the side of the child and of its other callers. step_undo_claim.go has the side of the rollback.

// MaxCallers is how many callers a child keeps. A rollback that would undo a child with more fails instead.
const MaxCallers = 1024

type callerState uint8

const (
	callerRelies callerState = iota
	callerLeft
	callerDenied  // it has left, and lost its claim
	callerBlocked // it has left, and its claim has ended as claimTooDeep
	callerUndid   // it has left, and won its claim of an open child
)

// caller is a task that has called a child.
type caller struct {
	id    shard.TaskID
	seq   uint32 // its highest Step.Seq at the latest change of state, which orders delayed messages
	state callerState
	asks  uint16 // 1 + the position of the caller whose answer its claim waits for, or 0
}

const callerBytes = len(shard.TaskID{}) + 7

// sharing is the part of [Recovery] that concerns shared children.
type sharing struct {
	callers  string       // encoded callers; empty if only the task's creator has called it
	overflow bool         // it has had more than MaxCallers
	undoer   shard.TaskID // the caller whose claim it has granted
	orphaned bool         // a loss of history may have ended that caller's rollback

	undoShards    shardMask // the shards that the undoer's rollback passes through
	submitterLeft bool      // see keptBySubmitter
	poll          sagaPoll

	gaveUp  bool   // some of the task's own children have an indexGivenUp entry
	skipped uint32 // see SkippedUndos
	claims  undoClaims

	borrowed borrowedKey
}

func (s *sharing) append(dst []byte) []byte {
	dst = append(wire.AppendString(dst, s.callers), s.undoer[:]...)
	dst = wire.AppendUint(wire.AppendBool(wire.AppendBool(wire.AppendBool(dst, s.overflow), s.orphaned), s.gaveUp), uint64(s.skipped))
	dst = wire.AppendBool(wire.AppendUint(dst, uint64(s.undoShards)), s.submitterLeft)
	dst = wire.AppendUint(append(dst, s.poll.saga[:]...), uint64(s.poll.round))
	dst = wire.AppendString(wire.AppendUint(dst, uint64(s.borrowed.seq)), s.borrowed.key)
	return s.claims.append(dst)
}

func (s *sharing) read(r *wire.Reader) {
	s.callers = strings.Clone(r.Text())
	r.Fixed(s.undoer[:])
	s.overflow, s.orphaned, s.gaveUp, s.skipped = r.Bool(), r.Bool(), r.Bool(), r.Uint32()
	s.undoShards, s.submitterLeft = shardMask(r.Uint()), r.Bool()
	r.Fixed(s.poll.saga[:])
	s.poll.round = r.Uint32()
	s.borrowed = borrowedKey{r.Uint32(), strings.Clone(r.Text())}
	s.claims.read(r)
	if len(s.callers)%callerBytes != 0 {
		r.Fail("invalid callers")
	}
}

func (s *sharing) rowSize() int {
	return 120 + len(s.callers) + len(s.borrowed.key) + len(s.claims.tasks) + len(s.claims.effects)
}

func (s *sharing) list() []caller {
	var list []caller
	for b := range slices.Chunk([]byte(s.callers), callerBytes) {
		rest := b[len(shard.TaskID{}):]
		list = append(list, caller{shard.TaskID(b), binary.BigEndian.Uint32(rest), callerState(rest[4]), binary.BigEndian.Uint16(rest[5:])})
	}
	return list
}

func (s *sharing) setList(list []caller) {
	b := make([]byte, 0, len(list)*callerBytes)
	for _, c := range list {
		b = append(binary.BigEndian.AppendUint32(append(b, c.id[:]...), c.seq), uint8(c.state))
		b = binary.BigEndian.AppendUint16(b, c.asks)
	}
	s.callers = string(b)
}

// Callers returns the tasks that share a child and have not given it up. It is empty if only its creator has called it.
func (r *Recovery) Callers() (ids []shard.TaskID) {
	for _, c := range r.sharing.list() {
		if c.state == callerRelies {
			ids = append(ids, c.id)
		}
	}
	return ids
}

// AllCallers is like [Recovery.Callers], and includes those that have given the child up. Their retries call it again.
func (r *Recovery) AllCallers() (ids []shard.TaskID) {
	for _, c := range r.sharing.list() {
		ids = append(ids, c.id)
	}
	return ids
}

// SkippedUndos returns how many undos the task's rollback has left to other callers.
func (r *Recovery) SkippedUndos() uint32 { return r.sharing.skipped }

func indexOfCaller(list []caller, id shard.TaskID) int {
	return slices.IndexFunc(list, func(c caller) bool { return c.id == id })
}

// creator returns the task whose step has created e, or zero.
func (e *entry) creator() shard.TaskID {
	if e.steps == nil || e.steps.path == nil {
		return shard.TaskID{}
	}
	return e.specParent()
}

// specParent returns the task's parent, which may have only been named.
func (e *entry) specParent() shard.TaskID {
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	return v.parent
}

// callers returns the task's callers, including its creator.
func (e *entry) callers() []caller {
	s := e.recovery().sharing
	if s.callers != "" {
		return s.list()
	}
	if id := e.creator(); !id.IsZero() {
		return []caller{{id: id}}
	}
	return nil
}

// sharedBeyond reports whether a task other than id has ever called e, or its submitter relies on it.
func (e *entry) sharedBeyond(id shard.TaskID) bool {
	return e.keptBySubmitter(id) || slices.ContainsFunc(e.callers(), func(c caller) bool { return c.id != id })
}

// keptBySubmitter reports whether e was submitted directly, not by the claimant, and its submitter still relies on it.
func (e *entry) keptBySubmitter(claimant shard.TaskID) bool {
	direct := e.creator().IsZero() && e.specParent() != claimant
	return direct && e.hasResultOrMayGetOne() && !e.recovery().sharing.submitterLeft
}

// hasResultOrMayGetOne reports whether the task has completed, or is open and not rolling back.
func (e *entry) hasResultOrMayGetOne() bool {
	return e.state == shard.StateCompleted || !e.state.Terminal() && e.state != shard.StateRollingBack
}

// claimed reports whether a rollback is undoing the task, or has undone it.
func (e *entry) claimed() bool { return !e.recovery().sharing.undoer.IsZero() }

// awaitsUndo reports whether the task has granted a claim, and its undo has not finished.
func (e *entry) awaitsUndo() bool {
	return e.claimed() && !e.wasUndone() && !e.recovery().sharing.orphaned
}

func (e *entry) wasUndone() bool {
	return e.state == shard.StateRolledBack && e.recovery().UndoCause != 0
}

// reconcileClaim stops calls from waiting for an undo that may never come. The claim stays, because the undo may have run.
func (t *Tasks) reconcileClaim(e *entry, g *gap) {
	s := e.recovery().sharing
	affected := g.affects(s.undoer) || s.undoShards&shardBit(g.Shard) != 0
	if !affected || !e.awaitsUndo() || !e.state.Terminal() {
		return
	}
	t.updateChild(e.id, func(e *entry, _ bool) { e.steps.recovery.sharing.orphaned = true })
	t.stepsFinished(t.find(e.id))
}

// updateChild calls update with a task or its tombstone, and stores the result. It reports whether either exists.
func (t *Tasks) updateChild(id shard.TaskID, update func(e *entry, evicted bool)) bool {
	if i, e := t.find(id); e != nil {
		if i == 0 {
			i, e = t.keep(e)
		}
		t.touch(i, e)
		update(e, false)
		return true
	}
	var w row
	fingerprint, found, err := t.readTombstone(id, &w)
	if !mustRead(found, err) {
		return false
	}
	e := new(w.entry(t.names))
	update(e, true)
	t.putTombstoneRow(prefixTombstone, id, e.appendRow(fingerprint[:]))
	return true
}

// joinChild records a call of an existing child. It reports whether the call must wait for the child's undo.
func (t *Tasks) joinChild(c *Spawn, id shard.TaskID) (waits bool) {
	_, e := t.find(id)
	if e == nil {
		e = t.findTombstone(id)
	}
	switch {
	case e == nil, id == c.Parent:
		return false
	case e.awaitsUndo():
		return t.awaitUndo(c, id)
	case e.claimed(), e.recovery().sharing.callers == "" && e.creator() == c.Parent:
		return false
	}
	list := e.callers()
	joined := caller{id: c.Parent, seq: c.First}
	overflow := false
	switch k := indexOfCaller(list, c.Parent); {
	case k >= 0 && list[k].seq < c.First:
		list[k] = joined
	case k < 0 && len(list) < MaxCallers:
		list = append(list, joined)
	case k < 0 && !e.recovery().sharing.overflow:
		overflow = true
	default:
		return false
	}
	t.updateChild(id, func(e *entry, _ bool) {
		s := &e.recoveryForUpdate().sharing
		s.setList(list)
		s.overflow = s.overflow || overflow
	})
	return false
}

// awaitUndo subscribes a call to the end of a child's undo.
func (t *Tasks) awaitUndo(c *Spawn, id shard.TaskID) bool {
	full := false
	t.updateChild(id, func(e *entry, _ bool) {
		x := e.steps
		if x.parentIndex(c.StepRef) >= 0 {
			return
		}
		if full = len(x.parents) >= maxWatchers; !full {
			x.parents = append(x.parents, parentStep{StepRef: c.StepRef, detached: c.detached})
		}
	})
	if full {
		t.rejectChild(c, shard.TooManyDependents, tooManyDependentsDetail(id))
	} else {
		t.sendReport(&ChildReport{StepRef: c.StepRef, Child: id, State: StepOpen})
	}
	return true
}

// childWasUndone is the code of a [ChildReport] about a child that another caller has undone.
const childWasUndone = "undone"

// repeatCall makes a task repeat the call of an undone child. The step keeps its Seq, so that the holder does not see
// a failure. It also keeps its name, so that a rollback finds nothing to undo.
func (t *Tasks) repeatCall(i uint32, e *entry, s *Step, c *ChildReport) {
	e.steps.removeOpen(s.Seq)
	s.Child, s.State, s.Code = c.Child, StepFailed, shard.StateRolledBack.String()
	s.Unreached, s.Rewound, s.Undone = true, true, true
	e.steps.historyForUpdate().Rewrites++
	t.writeStep(i, e, s)
	t.rec = shard.Record{Verb: shard.VerbStep, Detail: t.recordText("another caller has undone the child of step " + s.Name)}
	t.record(e, e.state, e.state)
	t.runAgainFor(i, e, s)
}

// mustRepeat reports whether repeatCall has closed a step that the task's holder may still take for open.
func (e *entry) mustRepeat(s *Step) bool {
	return s.Unreached && s.Undone && slices.Contains(e.steps.lost, s.Name)
}

// judgeClaim handles a claim at its child.
func (t *Tasks) judgeClaim(c *UndoClaim) {
	next := *c
	exists := t.updateChild(c.Child, func(e *entry, evicted bool) {
		next.Stage = t.verdictOn(e, evicted, &next)
		t.redirectForKey(e, &next)
	})
	if !exists {
		next.Stage = claimGranted
		if !c.Whole {
			next.Stage = claimStepsLost
		}
	}
	if next.Stage != 0 {
		t.sendClaim(&next)
	}
}

// verdictOn returns the next stage of a claim, or 0 if the message is outdated.
func (t *Tasks) verdictOn(e *entry, evicted bool, c *UndoClaim) claimStage {
	r := e.recovery()
	switch {
	case !c.Whole && c.ChildRound != r.Rollbacks: // it has been retried since
		return claimMoot
	case e.claimed() && r.sharing.undoer != c.Caller:
		c.Rival = r.sharing.undoer
		return claimDenied
	case e.claimed():
		return t.grantClaim(e, evicted, c)
	case e.undoneAlone() && (c.Whole || e.guarantee == shard.ExactlyOnce):
		return claimAlreadyUndone
	case c.Open:
		c.Work = true
		return e.pollCallers(c)
	case e.sharedBeyond(c.Caller):
		if stage := e.pollCallers(c); stage != claimGranted {
			return stage
		}
	}
	return t.grantClaim(e, evicted, c)
}

// undoneAlone reports whether a task's own rollback has begun. A failed one counts, because a person will retry or resolve it.
func (e *entry) undoneAlone() bool {
	begun := e.state == shard.StateRollingBack || e.state == shard.StateRolledBack || e.stuck()
	byRollbackTask := e.x != nil && e.x.Terms.Rollback.Declared() && e.recovery().UndoCause == 0
	return begun && (e.guarantee == shard.ExactlyOnce || byRollbackTask)
}

// pollCallers records that the claimant has left a shared child, and what another caller has answered. It returns
// claimProbe while there is a further one to ask.
func (e *entry) pollCallers(c *UndoClaim) claimStage {
	list := e.callers()
	s := &e.recoveryForUpdate().sharing
	if indexOfCaller(list, c.Caller) < 0 && len(list) < MaxCallers { // it called before format 6
		list = append(list, caller{id: c.Caller})
	}
	defer func() { s.setList(list) }()
	asked := indexOfCaller(list, c.Asked)
	self, listed := &caller{asks: uint16(asked + 1)}, false
	if k := indexOfCaller(list, c.Caller); k >= 0 {
		self, listed = &list[k], true
	}
	repeatedAnswer := c.Stage != claimRequest && int(self.asks) != asked+1 // each copy would ask all further callers
	if repeatedAnswer || self.seq > c.CallerSeq {                          // or it has called again since
		return 0
	}
	self.asks = 0
	if self.state == callerRelies {
		self.state = callerLeft
	}
	self.seq = c.CallerSeq
	noteLeft(list, c)
	var next shard.TaskID
	if k := slices.IndexFunc(list, func(x caller) bool { return x.state == callerRelies }); k >= 0 {
		next, asked = list[k].id, k
	}
	winner := slices.IndexFunc(list, func(x caller) bool { return x.state == callerUndid })
	goesOn := !c.Open && !e.state.Terminal() && !e.undoing()
	switch {
	case self.state == callerUndid:
		return claimGranted
	case winner >= 0:
		c.Rival = cmp.Or(c.Rival, list[winner].id)
	case c.TooDeep, self.state == callerBlocked:
		self.state = callerBlocked
		return claimTooDeep
	case c.Stage == claimKept:
		c.Rival = cmp.Or(c.Rival, c.Asked)
	case e.keptBySubmitter(c.Caller):
		c.Rival = cmp.Or(c.Rival, e.id)
	case self.state == callerDenied, indexOfCaller(list, c.Rival) >= 0, goesOn:
		c.Rival = cmp.Or(c.Rival, next, e.id)
	case !next.IsZero() && (listed || c.Stage == claimRequest):
		self.asks = uint16(asked + 1)
		c.Asked, c.At, c.Via = next, next, c.Child
		return claimProbe
	case s.overflow:
		return claimTooManyCallers
	default:
		if c.Open && c.Rival.IsZero() {
			self.state = callerUndid
		}
		return claimGranted
	}
	self.state = callerDenied
	return claimDenied
}

// noteLeft records the answer that a caller has left, unless it has called again since.
func noteLeft(list []caller, c *UndoClaim) {
	k := indexOfCaller(list, c.Asked)
	if c.Stage != claimLeft || k < 0 {
		return
	}
	if list[k].state == callerRelies && list[k].seq <= c.AskedSeq {
		list[k].state, list[k].seq = callerLeft, c.AskedSeq
	}
}

// grantClaim reserves a child for the claimant, and lists the children below it that the same undo covers.
func (t *Tasks) grantClaim(e *entry, evicted bool, c *UndoClaim) claimStage {
	r := e.recovery()
	if !c.Whole {
		switch {
		case e.state != shard.StateCompleted:
			return claimMoot
		case evicted, e.ended == endErased && r.Undos > 0:
			return claimStepsLost
		case !e.hasUndos():
			return claimMoot
		}
	} else if !evicted {
		var below []claimTarget
		t.stepRows.each(e, func(s *Step) {
			if s.needsClaim() {
				below = append(below, e.targetOf(s))
			}
		})
		c.Below = encodeTargets(below)
	}
	c.Work = e.guarantee == shard.ExactlyOnce || c.Below == ""
	willRun := c.Rival.IsZero() || !c.Work
	undoable := e.state.Terminal() || e.undoing()
	if willRun && undoable {
		s := &e.recoveryForUpdate().sharing
		s.undoer, s.orphaned, s.undoShards = c.Caller, false, c.Shards
	}
	return claimGranted
}

// probeCaller asks a caller whether it relies on the claimed child. A completed one does, unless it is part of the
// workflow that is rolling back. To find that out, the message goes on to its ancestors.
func (t *Tasks) probeCaller(c *UndoClaim) {
	next := *c
	next.Stage = claimKept // also if the task no longer exists, because it may have completed
	i, e := t.findPruned(c.At)
	asked := c.At == c.Asked
	if e != nil && asked {
		next.AskedSeq = e.steps.summary().Seq
	}
	switch {
	case e == nil:
	case c.At == c.Workflow, e.claimed(), t.hasHandedOver(e, c.Via, c.Child):
		next.Stage = claimLeft
	case asked && (e.undoing() || e.state.Terminal() && e.state != shard.StateCompleted):
		next.Stage = claimLeft
		if e.ended != endPruned {
			if i == 0 {
				i, e = t.keep(e)
			}
			t.giveUp(i, e, c.Child, gaveUpOnProbe)
		}
	case c.Session != "" && e.session() == c.Session && e.recovery().sharing.callers == "": // the saga will reach it
		next.Stage = claimLeft
		if creator := e.creator(); !creator.IsZero() {
			next.Stage, next.At, next.Via = claimProbe, creator, c.At
		}
		if asked && !e.state.Terminal() {
			t.giveUp(i, e, c.Child, gaveUpOnProbe)
		}
	case e.state == shard.StateCompleted && !e.creator().IsZero() && e.recovery().sharing.callers == "":
		next.Stage, next.At, next.Via = claimProbe, e.creator(), c.At
	}
	if next.Stage == claimProbe && c.Hops >= maxProbeHops {
		next.Stage, next.TooDeep = claimKept, true
	}
	next.Hops++
	if next.Stage != claimProbe {
		next.Hops = 0
	}
	t.sendClaim(&next)
}

// maxProbeHops limits the search for the workflow, because a chain of detached children has no end. A rollback that
// reaches the limit fails.
const maxProbeHops = 32

// hasHandedOver reports whether a task no longer reaches its child via, and another call has adopted the effect there.
func (t *Tasks) hasHandedOver(e *entry, via, effect shard.TaskID) bool {
	if e.ended == endPruned || t.stepRows.named(e, ClaimName(effect)) == nil {
		return false
	}
	return !reachedChildren(mustRead(t.stepRows.all(e)))[via]
}

// indexGivenUp is the kind of index entry that marks a child which other callers may undo.
const indexGivenUp = 'g'

// The values of such an entry.
const (
	gaveUpOnProbe = iota + 1 // the task's own rollback can still win the child
	gaveUpOnVerdict
)

// givenUpRound is the Step.childRound of a step that a retry has rewound because of such a mark.
const givenUpRound = 1<<32 - 1

func (t *Tasks) giveUp(i uint32, e *entry, child shard.TaskID, how uint32) {
	if !e.hasSteps() || t.givenUp(e, child) >= how {
		return
	}
	t.touch(i, e)
	e.recoveryForUpdate().sharing.gaveUp = true
	t.stepRows.writeIndex(e, indexGivenUp, string(child[:]), how)
}

// givenUp returns the value of a child's indexGivenUp entry, or 0.
func (t *Tasks) givenUp(e *entry, child shard.TaskID) uint32 {
	if x := e.steps; x.recovery == nil || !x.recovery.sharing.gaveUp {
		return 0
	}
	return mustRead(t.stepRows.readIndex(e, indexGivenUp, string(child[:])))
}

func (t *Tasks) hasLostClaim(e *entry, child shard.TaskID) bool {
	return t.givenUp(e, child) == gaveUpOnVerdict
}

func (t *Tasks) forgetGivenUp(e *entry, child shard.TaskID) {
	if t.givenUp(e, child) != 0 {
		t.store.put(indexKey(e.id, indexGivenUp, string(child[:])), nil)
	}
}

// rewindGivenUp marks the children that a task has given up as undone, so that its retry calls them again.
func (t *Tasks) rewindGivenUp(i uint32, e *entry) {
	if !e.recovery().sharing.gaveUp {
		return
	}
	var children []shard.TaskID
	t.stepRows.each(e, func(s *Step) {
		if s.Kind != StepChild || t.givenUp(e, s.Child) == 0 {
			return
		}
		children = append(children, s.Child)
		if s.Undone {
			return
		}
		s.childRound = givenUpRound
		t.markUndone(i, e, s)
	})
	for _, child := range children {
		t.forgetGivenUp(e, child)
	}
}
