package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Limits passed to raft.
const (
	maxAppendBytes      = 1 << 20  // entry bytes per append message; a larger entry is sent alone
	maxInflightMessages = 64       // unacknowledged append messages per peer: at most 64 MiB
	maxUncommittedBytes = 64 << 20 // size of the leader's uncommitted tail; further proposals wait in the mailbox
	maxApplyBytes       = 4 << 20  // committed entry bytes applied per step
	leaderlessTicks     = 5        // how long commands wait for a leader: two rounds of early campaigns
)

// Log stores a Replica's entries and hard state.
type Log interface {
	raft.Storage
	// Append stores the hard state, if not nil, and the entries, replacing any existing entries
	// from the first new index onward. It may return before they are durable.
	Append(hs *pb.HardState, entries []*pb.Entry) error
	// Sync runs the callback once all earlier appends are durable. Callbacks run in order, either
	// inline or later on the goroutine that drives the replica.
	Sync(then func()) error
}

// Replica is one member of a raft group. It tracks proposals, serves linearizable reads and applies
// entries. It is synchronous, has no goroutine or clock, and does all I/O through ReplicaConfig.
// Feed it input (Tick, Step, Propose, …), then call Process.
type Replica struct {
	cfg       ReplicaConfig
	rn        *raft.RawNode
	confState *pb.ConfState

	term, commit uint64 // as of the last Ready
	lead         uint64
	role         raft.StateType
	ledTerm      uint64 // the term Machine.Lead was last called with, 0 after Follow

	applied, appliedTerm uint64
	appliedBytes         int64       // entry bytes applied since the driver reset this field
	committed            *pb.Message // entries found by Collect, for Apply
	commands             [][]byte    // scratch
	// onApplied, if set, is called once the machine has applied an entry, before its proposers get their results.
	onApplied func(index uint64)
	// onOwnResponse, if set, is called before raft counts this replica's own vote or entries.
	onOwnResponse func(m *pb.Message)

	logStopped bool // commands and changes wait; see Pin

	queue   proposalQueue
	pending pendingBatches
	reads   readQueue
	waits   []appliedWait

	ticks      uint64
	leaderless int               // ticks without a known leader
	heard      map[uint64]uint64 // peer → tick of its last response
	acked      map[uint64]acknowledged
	campaign   campaignPlan
	held       votesHeld
	spoke      map[uint64]heardMessage // peer → its last message while no leader was known
	denials    map[uint64]denial
	doubt      doubt
	loss       lossReport
	reached    map[uint64]logEnd // last known log positions of peers; see attachKnownPosition

	trail       lagWindow
	transfer    *transfer
	offered     leadershipOffer
	change      *pendingChange
	confChanged bool // membership changed since the driver reset this field
}

type appliedWait struct {
	index uint64
	done  func(error)
}

// NewReplica creates a replica from the state in the log and the machine.
func NewReplica(cfg ReplicaConfig) (*Replica, error) {
	hs, cs, err := cfg.Log.InitialState()
	if err != nil {
		return nil, err
	}
	appliedTerm, err := cfg.Log.Term(cfg.Applied)
	if err != nil && !errors.Is(err, raft.ErrCompacted) {
		return nil, fmt.Errorf("term of applied index %d: %w", cfg.Applied, err)
	}
	rn, err := raft.NewRawNode(&raft.Config{
		ID: cfg.ID, ElectionTick: cfg.ElectionTicks, HeartbeatTick: cfg.HeartbeatTicks,
		Storage: cfg.Log, Applied: cfg.Applied, AsyncStorageWrites: true,
		MaxSizePerMsg: uint64(cmp.Or(cfg.appendBytes, maxAppendBytes)), MaxCommittedSizePerReady: uint64(cmp.Or(cfg.applyBytes, maxApplyBytes)),
		MaxUncommittedEntriesSize: maxUncommittedBytes, MaxInflightMsgs: maxInflightMessages,
		CheckQuorum: true, PreVote: true, StepDownOnRemoval: true,
		DisableProposalForwarding: true, Logger: cfg.Logger,
	})
	if err != nil {
		return nil, err
	}
	r := &Replica{
		cfg: cfg, rn: rn, confState: cs, loss: lossReport{owed: cfg.LossTerm},
		term: hs.GetTerm(), commit: hs.GetCommit(),
		applied: cfg.Applied, appliedTerm: appliedTerm,
		heard: make(map[uint64]uint64), acked: make(map[uint64]acknowledged), spoke: make(map[uint64]heardMessage), denials: make(map[uint64]denial),
	}
	r.queue.maxCommands, r.queue.maxBytes = cfg.MaxBatchCommands, cfg.MaxBatchBytes
	return r, r.startDoubt()
}

// Tick advances raft's clock.
func (r *Replica) Tick() {
	r.ticks++
	if !r.excludedFromElections() {
		r.rn.Tick() // may start an election
		r.tickCampaign()
	}
	r.tickTrail()
	r.tickTransfer()
	r.tickChange()
	r.queue.held = false
	if r.lead == 0 {
		r.leaderless++
	}
	r.reads.tick(uint64(r.cfg.ElectionTicks))
	// Time out proposals that are still unresolved long after leadership was lost.
	if r.role != raft.StateLeader && r.pending.len() > 0 {
		if r.pending.orphanTicks++; r.pending.orphanTicks > 2*r.cfg.ElectionTicks {
			r.pending.failAll(ErrUnknown)
		}
	}
}

// Step processes a message from a peer and takes ownership of it. An error wrapping ErrMalformed
// means that the message was rejected without effect. After any other error the replica must stop.
func (r *Replica) Step(m *pb.Message) error {
	if err := r.checkKnownPosition(m); err != nil {
		return err
	}
	if err := r.check(m); err != nil {
		return err
	}
	switch m.GetType() {
	case pb.MsgAppResp, pb.MsgHeartbeatResp:
		r.heard[m.GetFrom()] = r.ticks
		if m.GetType() == pb.MsgAppResp {
			r.noteAppended(m)
		}
	case pb.MsgVote, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgTimeoutNow:
		if !r.acceptsElectionMessage(m) {
			return nil
		}
		r.observeLateTarget(m)
		fallthrough
	case pb.MsgVoteResp:
		if err := r.observeLoss(m); err != nil {
			return err
		}
	}
	if r.lead == 0 {
		r.spoke[m.GetFrom()] = heardMessage{m.GetType().String(), m.GetTerm(), r.ticks}
	}
	err := r.rn.Step(m)
	if err == nil || errors.Is(err, raft.ErrProposalDropped) {
		return nil
	}
	if errors.Is(err, raft.ErrStepPeerNotFound) || errors.Is(err, raft.ErrStepLocalMsg) {
		return fmt.Errorf("%v: %w", err, ErrMalformed)
	}
	return err
}

// Propose queues commands. Process batches and proposes them, or rejects them if this replica is
// not the leader.
func (r *Replica) Propose(ps []Proposal) { r.queue.push(ps) }

// Read requests a linearizable read index. Process calls done once that index is applied.
func (r *Replica) Read(done func(index uint64, err error)) { r.reads.push(done) }

// Await calls done once index is applied locally, possibly before returning.
func (r *Replica) Await(index uint64, done func(error)) {
	if index <= r.applied {
		done(nil)
		return
	}
	r.waits = append(r.waits, appliedWait{index, done})
}

// ReportSnapshot reports the result of sending a MsgSnap.
func (r *Replica) ReportSnapshot(to uint64, ok bool) {
	status := raft.SnapshotFailure
	if ok {
		status, r.heard[to] = raft.SnapshotFinish, r.ticks
	}
	r.rn.ReportSnapshot(to, status)
}

// Stop fails all pending requests.
func (r *Replica) Stop() {
	r.pending.failAll(ErrUnknown)
	r.queue.refuseAll(ErrStopped)
	r.reads.failAll(ErrStopped)
	for _, w := range r.waits {
		w.done(ErrStopped)
	}
	r.waits = nil
	r.finishTransfer(ErrStopped)
	r.stopChange()
}

// leads reports whether this replica is the raft leader.
func (r *Replica) leads() bool { return r.role == raft.StateLeader }

// awaitingLeader reports whether the shard became leaderless only recently. Commands and reads wait
// during this time, because most transfers take milliseconds and a rejection could not name a
// leader.
func (r *Replica) awaitingLeader() bool { return r.lead == 0 && r.leaderless < leaderlessTicks }

func (r *Replica) notLeader() *NotLeaderError {
	leader := r.lead
	if leader == r.cfg.ID {
		leader = 0
	}
	return &NotLeaderError{Shard: r.cfg.Shard, Leader: leader}
}

// Process handles input until nothing is left to do. An error means that the replica must stop.
func (r *Replica) Process() error {
	for {
		more, err := r.Collect()
		if err == nil {
			err = r.Apply()
		}
		if err != nil || !more {
			return err
		}
	}
}

// Collect is the first half of a step. It proposes queued commands, sends messages and appends
// entries to the log. more is false if there was nothing to do.
func (r *Replica) Collect() (more bool, err error) {
	if r.reportLoss() && (!r.logStopped || !r.leads()) {
		r.proposeQueued()
		r.proposeChange()
	}
	r.pursueTransfer()
	r.startReads()
	if !r.rn.HasReady() {
		return false, nil
	}
	return true, r.handleReady(r.rn.Ready())
}

// Apply is the second half of a step. It applies the committed entries found by Collect,
// overlapping with disk and network I/O.
func (r *Replica) Apply() error {
	m := r.committed
	if m == nil {
		return nil
	}
	r.committed = nil
	if err := r.apply(m.GetEntries()); err != nil {
		return err
	}
	r.deliver(m.GetResponses())
	return nil
}

// proposeQueued batches queued commands into entries. Up to two in-flight entries are proposed
// immediately, so that a single command never waits. Further entries must be full, because many
// small ones reduce throughput.
func (r *Replica) proposeQueued() {
	if r.queue.len() == 0 {
		return
	}
	if r.role != raft.StateLeader {
		if !r.awaitingLeader() {
			r.queue.refuseAll(r.notLeader())
		}
		return
	}
	if r.cfg.Crowded != nil && r.cfg.Crowded() {
		r.queue.held = true
	}
	for r.queue.len() > 0 && !r.queue.held && r.pending.len() < r.cfg.MaxInflightEntries {
		n, full := r.queue.next()
		if r.pending.len() >= 2 && !full {
			return
		}
		batch := r.queue.head(n)
		seq := r.pending.nextSeq()
		if err := r.rn.Propose(r.queue.pack(entryHeader{r.cfg.NowMillis(), r.cfg.ID, seq}, n)); err != nil {
			// Leadership is being transferred, or the uncommitted tail is too large. Wait for the
			// next tick or a new leader.
			r.queue.held = true
			return
		}
		r.pending.add(seq, batch)
		r.queue.pop(n)
	}
}

// handleReady follows raft's rules for asynchronous storage writes. Messages to peers are sent
// immediately, and responses attached to the append are sent once it is durable. Vote requests also
// wait for the sync. Otherwise a candidate could lead in a term that is not on its disk, win that
// term again after a crash, and write different entries at the same index and term.
func (r *Replica) handleReady(rd raft.Ready) error {
	var appendMsg, applyMsg *pb.Message
	var candidacy []*pb.Message
	r.observe(rd)
	r.observeTransfer()
	for _, m := range rd.Messages {
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			appendMsg = m
			r.pending.assign(m.GetEntries(), r.cfg.ID, r.term)
			r.assignChange(m.GetEntries())
		case m.GetTo() == raft.LocalApplyThread:
			applyMsg = m
		case m.GetType() == pb.MsgVote:
			candidacy = append(candidacy, m)
		}
	}
	r.sendAll(slices.DeleteFunc(rd.Messages, func(m *pb.Message) bool {
		return m == appendMsg || m == applyMsg || m.GetType() == pb.MsgVote
	}))
	if appendMsg != nil {
		if err := r.beginAppend(appendMsg); err != nil {
			return err
		}
	}
	if appendMsg != nil || candidacy != nil {
		responses := append(candidacy, appendMsg.GetResponses()...)
		then := func() { r.deliver(responses) }
		if candidacy != nil {
			release := r.holdVotes(len(candidacy))
			then = func() { release(); r.deliver(responses) }
		}
		if err := r.cfg.Log.Sync(then); err != nil {
			return fmt.Errorf("log sync: %w", err)
		}
	}
	r.committed = applyMsg
	for _, rs := range rd.ReadStates {
		r.reads.confirm(rs, r.applied)
	}
	return nil
}

// observe records the term, commit index, leader and role, and notifies the machine when leadership
// is lost.
func (r *Replica) observe(rd raft.Ready) {
	was := r.role
	oldTerm, oldLead := r.term, r.lead
	if rd.HardState != nil {
		r.term, r.commit = rd.HardState.GetTerm(), rd.HardState.GetCommit()
	}
	if rd.SoftState != nil {
		r.lead, r.role = rd.SoftState.Lead, rd.SoftState.RaftState
	}
	if r.term == oldTerm && rd.SoftState == nil {
		return
	}
	r.queue.held = false
	if r.lead != 0 {
		r.campaign, r.leaderless = campaignPlan{}, 0
	}
	lost := was == raft.StateLeader && (r.role != raft.StateLeader || r.term != oldTerm)
	if lost || (r.role != raft.StateLeader && r.lead != oldLead) {
		r.ledTerm = 0
		follow := r.lead
		if r.role == raft.StateLeader {
			follow = 0 // lost and regained leadership between two Ready calls
		}
		r.cfg.Machine.Follow(follow)
	}
	if r.role == raft.StateLeader {
		if was != raft.StateLeader || lost {
			r.failUnlogged()
		}
		r.pending.orphanTicks = 0
		for id := range r.heard { // responses from earlier terms do not count
			delete(r.heard, id)
		}
	}
	if lost {
		r.reads.retry()
	}
}

func (r *Replica) beginAppend(m *pb.Message) error {
	var hs *pb.HardState
	if m.Term != nil {
		hs = &pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	}
	if s := m.GetSnapshot(); !raft.IsEmptySnap(s) {
		if err := r.cfg.Install(s, hs); err != nil {
			return fmt.Errorf("install snapshot: %w", err)
		}
		r.installed(s)
		if err := r.settleDoubt(); err != nil {
			return err
		}
	}
	if hs == nil && len(m.GetEntries()) == 0 {
		return nil
	}
	if err := r.cfg.Log.Append(hs, m.GetEntries()); err != nil {
		return fmt.Errorf("log append: %w", err)
	}
	return nil
}

// installed updates the replica after a snapshot installation. Pending commands that the snapshot
// covers fail with ErrUnknown.
func (r *Replica) installed(s *pb.Snapshot) {
	meta := s.GetMetadata()
	r.applied, r.appliedTerm, r.appliedBytes = meta.GetIndex(), meta.GetTerm(), 0
	r.confState = meta.GetConfState()
	r.pending.failUpTo(r.applied, ErrUnknown)
	r.failChangeInSnapshot()
	r.wake()
}

// deliver routes raft's storage responses to this replica or to peers. The data that they
// acknowledge must already be durable.
func (r *Replica) deliver(responses []*pb.Message) {
	others := responses[:0]
	for _, m := range responses {
		if m.GetTo() == r.cfg.ID {
			if r.onOwnResponse != nil {
				r.onOwnResponse(m)
			}
			// Local responses are acknowledgements, and errors from them are harmless.
			_ = r.rn.Step(m)
		} else {
			others = append(others, m)
		}
	}
	r.sendAll(others)
}

func (r *Replica) apply(entries []*pb.Entry) error {
	for _, e := range entries {
		if e.GetIndex() != r.applied+1 {
			return fmt.Errorf("entry %d committed after %d was applied", e.GetIndex(), r.applied)
		}
		if err := r.applyEntry(e); err != nil {
			return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
		r.applied, r.appliedTerm = e.GetIndex(), e.GetTerm()
		r.settleChange(r.applied, r.appliedTerm)
		r.appliedBytes += int64(len(e.GetData()))
		if r.applied%digestEvery == 0 && r.cfg.Digested != nil {
			if err := r.cfg.Digested(r.applied); err != nil {
				return err
			}
		}
	}
	if err := r.settleDoubt(); err != nil {
		return err
	}
	r.wake()
	if r.role == raft.StateLeader && r.appliedTerm == r.term && r.ledTerm != r.term && !r.awaitsLossReport() {
		r.ledTerm = r.term
		r.cfg.Machine.Lead(r.term)
	}
	return nil
}

func (r *Replica) applyEntry(e *pb.Entry) error {
	batch, ours := r.pending.take(e.GetIndex(), e.GetTerm(), r.notLeader)
	if e.GetType() != pb.EntryNormal {
		return r.applyChange(e)
	}
	if len(e.GetData()) == 0 {
		return nil
	}
	h, commands, err := unpackEntry(e.GetData(), r.commands)
	if err != nil {
		return fmt.Errorf("%w: %w", err, ErrCorrupt)
	}
	r.commands = commands
	outcomes := r.cfg.Machine.Apply(Entry{
		Index: e.GetIndex(), Term: e.GetTerm(), TimeMillis: h.timeMillis, Commands: commands, Local: ours,
	})
	if r.onApplied != nil {
		r.onApplied(e.GetIndex())
	}
	if ours {
		batch.answer(e.GetIndex(), outcomes)
		r.pending.recycle(batch)
	}
	return r.settleLoss(e.GetTerm())
}

// wake completes the reads and waits whose index has been applied.
func (r *Replica) wake() {
	r.reads.applied(r.applied)
	keep := r.waits[:0]
	for _, w := range r.waits {
		if w.index <= r.applied {
			w.done(nil)
		} else {
			keep = append(keep, w)
		}
	}
	clear(r.waits[len(keep):])
	r.waits = keep
}
