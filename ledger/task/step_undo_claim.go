package task

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Before an undo task starts, the rollback claims every child that it covers, and the children below those; see
// step_callers.go. If it wins all claims the task runs, and if it loses all the task is skipped. Otherwise the task would
// undo too much and skipping it too little, so the rollback fails.
//
// Duplicates that roll back at the same time must not split the children between them. Each therefore claims one child at
// a time, in the order of their IDs, and after its first loss only checks that the rest is shared too. Tasks come before
// effects, so that a caller below the workflow has left by the time that a rival asks it.

type claimStage uint8

const (
	// To the child.
	claimRequest claimStage = iota + 1
	claimKept               // the caller Asked relies on the child
	claimLeft               // it does not

	claimProbe // to another caller, or to an ancestor of it

	// To the workflow.
	claimGranted
	claimDenied
	claimMoot          // the child has no undo steps left to share
	claimAlreadyUndone // by the effect's own rollback task
	claimStepsLost
	claimTooManyCallers
	claimTooDeep // see maxProbeHops

	claimLendKey // to the child's creator, before claimGranted; see step_undo_key.go
)

// shardMask is a set of shards. It may report more than were added, but only above 64 shards.
type shardMask uint64

func shardBit(shard uint32) shardMask { return 1 << (shard % 64) }

// UndoClaim is the cross-shard message with which a rollback asks for the right to undo a child. It travels to the child,
// from there to each other caller and back, and returns with the verdict. Since format 6.
type UndoClaim struct {
	Stage       claimStage
	Workflow    shard.TaskID // the task that is rolling back
	Round, Item uint32       // its [Recovery].Rollbacks, and the Seq of the step to undo
	Caller      shard.TaskID // Workflow, or a task below it
	CallerSeq   uint32
	Child       shard.TaskID
	Whole       bool // see [UndoChild]
	ChildRound  uint32
	Rival       shard.TaskID // the caller to which Workflow has lost a claim for this step

	Asked    shard.TaskID // another caller
	AskedSeq uint32
	At, Via  shard.TaskID // Asked or an ancestor, and its child that leads to Child
	Hops     uint32

	Work  bool   // the granted child is an effect, or has no children
	Below string // the encoded claimTargets below it

	Shards  shardMask // those of Workflow, Caller and the tasks between them, and possibly others
	TooDeep bool      // with claimKept: the search for Workflow has reached maxProbeHops
	Session string    // set in the poll of a saga's step; see txn_shared_steps.go
	Open    bool      // Child is detached, and had not finished as far as Caller knew

	Covers uint64 // in the first claim for an undo step: see coverageOf
	Key    string // with Covers and claimGranted: the key for its task, or empty for its own; with claimLendKey: the effect's offer
}

// hasExtension reports whether the message needs its optional last fields.
func (c *UndoClaim) hasExtension() bool {
	flagged := c.TooDeep || c.Open || c.Covers != 0
	return c.Shards != 0 || c.Session != "" || flagged
}

func (c *UndoClaim) ids() [7]*shard.TaskID {
	return [...]*shard.TaskID{&c.Workflow, &c.Caller, &c.Child, &c.Rival, &c.Asked, &c.At, &c.Via}
}

func (c *UndoClaim) numbers() [6]*uint32 {
	return [...]*uint32{&c.Round, &c.Item, &c.CallerSeq, &c.ChildRound, &c.AskedSeq, &c.Hops}
}

// Append implements Command.
func (c *UndoClaim) Append(dst []byte) []byte {
	dst = append(wire.AppendHead(dst, kindUndoClaim), uint8(c.Stage))
	for _, id := range c.ids() {
		dst = append(dst, id[:]...)
	}
	for _, n := range c.numbers() {
		dst = wire.AppendUint(dst, uint64(*n))
	}
	dst = wire.AppendString(wire.AppendBool(wire.AppendBool(dst, c.Whole), c.Work), c.Below)
	if !c.hasExtension() {
		return dst
	}
	dst = append(wire.AppendUint(dst, uint64(c.Shards)), packFlags(c.TooDeep, c.Open, c.Covers != 0))
	if c.Covers != 0 {
		dst = wire.AppendString(wire.AppendUint(dst, c.Covers), c.Key)
	}
	return wire.AppendString(dst, c.Session)
}

func (c *UndoClaim) read(r *wire.Reader) {
	c.Stage = claimStage(r.U8())
	for _, id := range c.ids() {
		r.Fixed(id[:])
	}
	for _, n := range c.numbers() {
		*n = r.Uint32()
	}
	c.Whole, c.Work, c.Below = r.Bool(), r.Bool(), r.Text()
	if len(c.Below)%claimTargetBytes != 0 {
		r.Fail("invalid children")
	}
	if r.Err != nil || len(r.Rest()) == 0 {
		return
	}
	c.Shards = shardMask(r.Uint())
	flags := r.U8()
	c.TooDeep, c.Open = flags&1 != 0, flags&2 != 0
	hasCoverage := flags&4 != 0
	if hasCoverage {
		c.Covers = r.Uint()
		c.Key = r.Text()
	}
	c.Session = r.Text()
	if !c.hasExtension() || flags > 7 || hasCoverage && c.Covers == 0 {
		r.Fail("the last fields are empty or invalid")
	}
}

func (t *Tasks) sendClaim(c *UndoClaim) {
	to := c.Workflow
	if c.Stage < claimProbe {
		to = c.Child
	} else if c.Stage == claimProbe || c.Stage == claimLendKey {
		to = c.At
	}
	if to.Shard() != t.shard {
		t.outbox.send(to.Shard(), c)
		return
	}
	t.undoClaim(c)
}

func (t *Tasks) undoClaim(c *UndoClaim) shard.Outcome {
	switch {
	case c.Stage == 0 || c.Stage > claimLendKey:
		return shard.Outcome{Code: shard.Invalid, ID: c.Workflow, Detail: "the claim's stage is unknown"}
	case c.Stage < claimProbe && c.Session != "":
		t.judgeForSaga(c)
	case c.Stage < claimProbe:
		t.judgeClaim(c)
	case c.Stage == claimProbe:
		t.probeCaller(c)
	case c.Stage == claimLendKey:
		t.lendKey(c)
	case c.Session != "":
		t.sagaPollAnswered(c)
	default:
		t.claimJudged(c)
	}
	return shard.Outcome{ID: c.Workflow}
}

// claimTarget is a call whose child a rollback has yet to claim.
type claimTarget struct {
	caller, child shard.TaskID
	callerSeq     uint32
	effect, open  bool
}

// targetOf returns the claimTarget of a step of e.
func (e *entry) targetOf(s *Step) claimTarget {
	return claimTarget{e.id, s.Child, e.steps.seq, s.Effect, s.State == StepOpen}
}

const claimTargetBytes = 2*len(shard.TaskID{}) + 5

// encodeTargets sorts the targets by child, and encodes them.
func encodeTargets(list []claimTarget) string {
	slices.SortStableFunc(list, func(a, b claimTarget) int { return a.child.Compare(b.child) })
	b := make([]byte, 0, len(list)*claimTargetBytes)
	for _, x := range list {
		b = append(append(b, x.caller[:]...), x.child[:]...)
		b = append(binary.BigEndian.AppendUint32(b, x.callerSeq), packFlags(x.effect, x.open))
	}
	return string(b)
}

func decodeTargets(encoded string) (list []claimTarget) {
	const n = len(shard.TaskID{})
	for b := range slices.Chunk([]byte(encoded), claimTargetBytes) {
		flags := b[2*n+4]
		list = append(list, claimTarget{shard.TaskID(b), shard.TaskID(b[n:]), binary.BigEndian.Uint32(b[2*n:]), flags&1 != 0, flags&2 != 0})
	}
	return list
}

// undoClaims is the progress of the claims for the first item of a rollback's queue.
type undoClaims struct {
	active         bool
	waiting        bool   // the first claim has been sent
	whole          bool   // the item is an undo step, not a child with undo steps
	tasks, effects string // encoded claimTargets
	won            bool   // the item covers work that no other caller has
	alreadyUndone  bool
	rival          shard.TaskID
	shards         shardMask // of the callers whose claims have been judged
	covers         uint64    // see coverageOf; 0 after the first verdict
}

func (u *undoClaims) append(dst []byte) []byte {
	dst = append(append(dst, packFlags(u.active, u.waiting, u.whole, u.won, u.alreadyUndone)), u.rival[:]...)
	dst = wire.AppendString(wire.AppendString(dst, u.tasks), u.effects)
	return wire.AppendUint(wire.AppendUint(dst, uint64(u.shards)), u.covers)
}

func (u *undoClaims) read(r *wire.Reader) {
	flags := r.U8()
	for k, flag := range [...]*bool{&u.active, &u.waiting, &u.whole, &u.won, &u.alreadyUndone} {
		*flag = flags>>k&1 != 0
	}
	r.Fixed(u.rival[:])
	u.tasks, u.effects = strings.Clone(r.Text()), strings.Clone(r.Text())
	u.shards = shardMask(r.Uint())
	u.covers = r.Uint()
	if len(u.tasks)%claimTargetBytes != 0 || len(u.effects)%claimTargetBytes != 0 {
		r.Fail("invalid claims of a rollback")
	}
}

// current returns the list whose first target is claimed next. Effects go first once there are many, which bounds the row.
func (u *undoClaims) current() *string {
	if u.tasks == "" || len(u.effects) > MaxTaskSteps*claimTargetBytes {
		return &u.effects
	}
	return &u.tasks
}

func (u *undoClaims) add(targets []claimTarget) {
	var tasks, effects []claimTarget
	for _, x := range targets {
		if x.effect {
			effects = append(effects, x)
		} else {
			tasks = append(tasks, x)
		}
	}
	u.tasks = encodeTargets(tasks) + u.tasks
	u.effects += encodeTargets(effects)
	if u.tasks == "" {
		u.effects = encodeTargets(decodeTargets(u.effects))
	}
}

// needsClaim reports whether a step has a child that an undo of the step would undo.
func (s *Step) needsClaim() bool {
	notAwaited := s.State != StepOpen || s.Detached
	return s.Kind == StepChild && notAwaited && !s.didNotHappen() && !s.Child.IsZero()
}

// queueClaims appends the claims for the children among steps, which precede the item that undoes them.
func (t *Tasks) queueClaims(queue []byte, steps ...*Step) []byte {
	for _, s := range steps {
		if t.journal.Rules >= shard.Format6 && s.needsClaim() {
			queue = undoItem{s.Seq, childClaim}.append(queue)
		}
	}
	return queue
}

// beginClaims takes the claims from the head of the queue.
func (t *Tasks) beginClaims(e *entry) {
	r := e.steps.recovery
	var targets []claimTarget
	var calls []*Step
	for r.undo.first().target == childClaim {
		if s := mustRead(t.stepRows.at(e, r.undo.first().seq)); s != nil {
			targets = append(targets, e.targetOf(s))
			calls = append(calls, s)
		}
		r.undo.pop()
	}
	s := mustRead(t.stepRows.at(e, r.undo.first().seq))
	r.sharing.claims = undoClaims{active: true, whole: s == nil || s.Kind == StepUndo}
	r.sharing.claims.add(targets)
	if s != nil && s.Kind == StepUndo {
		r.sharing.claims.covers = coverageOf(s, mustRead(t.stepRows.at(e, r.undo.first().target)), calls)
	}
}

// awaitedClaim returns the request whose verdict a rollback needs next, or nil.
func (t *Tasks) awaitedClaim(e *entry) *UndoClaim {
	r := e.recovery()
	u := &r.sharing.claims
	if !e.undoing() || !u.active || *u.current() == "" {
		return nil
	}
	x := decodeTargets((*u.current())[:claimTargetBytes])[0]
	c := &UndoClaim{Stage: claimRequest, Workflow: e.id, Round: r.Rollbacks, Item: r.undo.first().seq,
		Caller: x.caller, CallerSeq: x.callerSeq, Child: x.child, Whole: u.whole, Open: x.open, Rival: u.rival, Covers: u.covers}
	c.Shards = u.shards | shardBit(x.caller.Shard())
	if s := mustRead(t.stepRows.at(e, c.Item)); s != nil && !u.whole {
		c.ChildRound = s.childRound
	}
	return c
}

// advanceClaims sends the next claim, or acts on the verdicts.
func (t *Tasks) advanceClaims(i uint32, e *entry) {
	r := e.steps.recovery
	if r.sharing.claims.waiting {
		return
	}
	if c := t.awaitedClaim(e); c != nil {
		r.sharing.claims.waiting = true
		t.sendClaim(c)
		return
	}
	u := r.sharing.claims
	r.sharing.claims = undoClaims{}
	switch {
	case u.won && !u.rival.IsZero():
		t.blockUndo(i, e, fmt.Sprintf("task %s shares a part of its work; undo the other part by hand", u.rival))
	case !u.rival.IsZero(), u.alreadyUndone && !u.won:
		t.skipUndo(i, e, u.rival)
	default:
		r.undo.busy = true
		t.startUndoItem(i, e)
	}
}

// claimJudged applies a verdict to the rollback that waits for it.
func (t *Tasks) claimJudged(c *UndoClaim) {
	i, e := t.find(c.Workflow)
	if e == nil {
		return
	}
	want := t.awaitedClaim(e)
	if want == nil || want.Round != c.Round || want.Item != c.Item || want.Caller != c.Caller || want.Child != c.Child {
		return
	}
	t.touch(i, e)
	u := &e.steps.recovery.sharing.claims
	list := u.current()
	*list = (*list)[claimTargetBytes:]
	u.waiting = false
	u.covers = 0
	u.shards = want.Shards
	switch c.Stage {
	case claimGranted:
		u.won = u.won || c.Work
		if c.Key != "" {
			e.steps.recovery.sharing.borrowed = borrowedKey{c.Item, strings.Clone(c.Key)}
		}
	case claimDenied:
		u.rival = cmp.Or(u.rival, c.Rival)
		if c.Caller == e.id {
			t.giveUp(i, e, c.Child, gaveUpOnVerdict)
		}
	case claimAlreadyUndone:
		u.alreadyUndone = true
	case claimStepsLost:
		t.blockUndo(i, e, fmt.Sprintf("its child %s was erased or deleted with its undo steps; undo its work by hand", c.Child))
		return
	case claimTooManyCallers:
		t.blockUndo(i, e, fmt.Sprintf("its child %s has had more than %d callers, so one may rely on it", c.Child, MaxCallers))
		return
	case claimTooDeep:
		t.blockUndo(i, e, fmt.Sprintf("a caller of its child %s has more than %d ancestors, so it may rely on the child", c.Child, maxProbeHops))
		return
	}
	if list == &u.tasks || c.Below != "" {
		u.add(decodeTargets(c.Below))
	}
	t.todo = append(t.todo, e.id)
}

// The codes of a step whose undo has not run.
const (
	undoSharedPrefix = "shared with "
	undoBlocked      = "undo blocked"
)

// UndoOutcome explains why a rollback has not undone a step. sharedWith is the caller that relied on the step's child or has
// undone it. blocked says that the rollback has failed at the step.
func (s *Step) UndoOutcome() (sharedWith string, blocked bool) {
	if s.State != StepDone {
		return "", false
	}
	if id, shared := strings.CutPrefix(s.Code, undoSharedPrefix); shared {
		return id, false
	}
	return "", s.Code == undoBlocked
}

// passOver ends the duty of the first item of the queue without undoing anything, and returns the name of its call.
func (t *Tasks) passOver(i uint32, e *entry, code string) string {
	s := mustRead(t.stepRows.at(e, e.steps.recovery.undo.first().seq))
	if s == nil {
		return ""
	}
	if s.pendingUndo() {
		e.steps.recovery.Undos--
	}
	s.Code, s.undoable = code, false
	if s.Kind == StepUndo {
		s.Undone = true
	} else {
		t.giveUp(i, e, s.Child, gaveUpOnVerdict)
	}
	t.writeStep(i, e, s)
	return undoneName(OriginalName(s.Name))
}

// skipUndo skips the first item of the queue. rival is zero if its effects have rolled themselves back.
func (t *Tasks) skipUndo(i uint32, e *entry, rival shard.TaskID) {
	r := e.steps.recovery
	code, reason := "", "it is rolled back already"
	if !rival.IsZero() {
		code = undoSharedPrefix + rival.String()
		reason = "it is " + code
		r.sharing.skipped++
	}
	name := t.passOver(i, e, code)
	t.rec = shard.Record{Verb: shard.VerbStep, Detail: t.recordText("skipped the undo of step " + name + ": " + reason)}
	t.record(e, e.state, e.state)
	r.undo.pop()
	t.todo = append(t.todo, e.id)
}

// UndoBlockedText is part of the error of a rollback that has failed although no undo task has.
//
// Deprecated: A handler's error can contain it too. Read [Task].Cause.
const UndoBlockedText = " cannot be undone: "

// blockUndo fails a rollback at the first item of its queue. A person's resolution continues it after that item.
func (t *Tasks) blockUndo(i uint32, e *entry, reason string) {
	r := e.steps.recovery
	r.sharing.claims = undoClaims{}
	r.undo.busy = true
	step := stable.Appendf(nil, "%.80q", t.passOver(i, e, undoBlocked))
	t.haltUndo(i, e, cause.UndoBlocked, fmt.Sprintf("step %s cannot be undone: %s", step, reason))
}
