package raftstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// shardEnv holds the resources shared by a store's shards.
type shardEnv struct {
	cfg     *Config
	fs      vfs.FS
	watch   *diskWatch
	state   stateStore
	purges  *purgeQueue
	log     *slog.Logger
	fatal   func(error)
	ctx     context.Context // cancelled when the store closes
	work    *sync.WaitGroup // checkpoint writers and snapshot senders
	group   *stateGroup     // writes state checkpoints
	senders chan struct{}   // semaphore for snapshot senders
	limit   *limiter        // rate limit for snapshots and backups
	engines []*engine
}

// engine returns the engine that drives a shard.
func (e *shardEnv) engine(shard uint32) *engine { return e.engines[int(shard)%len(e.engines)] }

// shard drives one replica. Unless noted otherwise, its fields are owned by the engine's goroutine.
type shard struct {
	env     *shardEnv
	id      uint32
	mail    *mailbox // safe for concurrent use
	replica *Replica
	machine Machine
	log     *shardLog
	journal *journal // has its own lock
	reader  Reader

	frozen     checkpoint // checkpoint being written; index is 0 if none
	cpTicks    int        // ticks since the last checkpoint started
	cpOffset   int64      // the part of replica.appliedBytes that only shifts the checkpoint's phase
	cpSeq      uint64
	frozenTick uint64 // replica.ticks when the last checkpoint started
	stopping   bool
	leaving    bool // about to be dropped
	ended      bool // stopped and fully checkpointed
	active     bool // may have work in this turn
	detached   bool // a separate goroutine owns the shard while it installs a snapshot

	reclaimer reclaimer
	pins      []*Pin
	demands   []checkpointRequest // pending checkpoint requests
	jobs      sync.WaitGroup      // its checkpoint writer and snapshot senders
	streams   map[uint64]uint64   // peer → index of the snapshot being sent; later entries are retained
	catching  map[uint64]catchUp  // peers catching up after a snapshot
	staged    *stagedSnapshot     // offered to raft
	arrived   *stagedSnapshot     // received; waits for the current checkpoint to finish

	digests     *digests
	idleDigests *digests // journal digests at reported positions; see compareIdleDigest
	held        announcements
	beats       heartbeats

	offered         atomic.Pointer[journalBase] // last result of JournalBase
	applied, commit atomic.Uint64               // written by the engine, read by any goroutine
	published       atomic.Uint64               // applied index at the last publish, which status reflects
	status          atomic.Pointer[ShardStatus]
	done            chan struct{} // closed when the shard has stopped
}

// newShard creates a shard around a restored machine. It does not start it.
func newShard(env *shardEnv, id uint32, l *shardLog, j *journal, m Machine) (*shard, error) {
	s := &shard{
		env: env, id: id, log: l, journal: j, machine: m, reader: env.state.reader(id),
		mail:    newMailbox(env.cfg.MailboxCommands, env.cfg.MailboxBytes, env.engine(id).signal),
		streams: map[uint64]uint64{}, catching: map[uint64]catchUp{}, done: make(chan struct{}), digests: newDigests(env.cfg.RaftID, l.checkpoint.index), idleDigests: newDigests(env.cfg.RaftID, 0), held: announcements{}, beats: heartbeats{held: map[uint64]*pb.Message{}, answers: map[uint64]*pb.Message{}},
	}
	cfg := env.cfg
	rc := ReplicaConfig{
		Shard: id, ID: cfg.RaftID, Log: l, Machine: m, Applied: l.checkpoint.index, SilentUntil: l.silentUntil, DoubtTerm: l.doubtTerm, Doubt: s.doubt,
		HistoryLost: cfg.HistoryLost, Loss: l.noteLoss, LossTerm: l.lossTerm,
		Send: s.send, Install: s.install, Crowded: env.engine(id).backlogged, NowMillis: func() int64 { return cfg.Timestamp(id) }, Digested: s.emitDigest,
		ElectionTicks: cfg.ElectionTicks, HeartbeatTicks: cfg.raftHeartbeatTicks(), StaggerTicks: cfg.HeartbeatTicks,
		MaxBatchCommands: cfg.MaxBatchCommands, MaxBatchBytes: cfg.MaxBatchBytes,
		MaxInflightEntries: cfg.MaxInflightEntries,
		Logger:             &raftLogger{env.log.With("shard", id)},
	}
	disk, simulated := cfg.FS.(simulatedDisk)
	if simulated {
		rc.appendBytes, rc.applyBytes = disk.Threshold("maxAppendBytes"), disk.Threshold("maxApplyBytes")
		l.cacheLimit = disk.Threshold("cacheLogBytes")
	}
	var err error
	if s.replica, err = NewReplica(rc); err != nil {
		return nil, err
	}
	s.replica.queue.left = s.mail.left
	s.replica.onApplied = s.publishIndexes
	if simulated {
		s.checkPromises(disk)
	}
	l.owner, l.sink = s, &env.engine(id).sink
	s.publish()
	return s, nil
}

// intake processes the mailbox. abort is true if the engine must exit immediately.
func (s *shard) intake() (abort bool, err error) {
	in := s.mail.take()
	// Hand over the proposals first, so that the replica completes them even if this goroutine
	// exits.
	s.replica.Propose(in.proposals)
	if in.abort {
		return true, nil
	}
	for _, fn := range in.calls {
		fn()
	}
	if s.stopping = s.stopping || in.stop; s.stopping {
		s.replica.Stop()
		s.ended = s.frozen.index == 0 && s.replica.applied == s.log.checkpoint.index
	} else if err := s.input(in); err != nil {
		return false, err
	}
	in.release()
	return false, nil
}

func (s *shard) input(in letters) error {
	for _, m := range in.messages {
		if err := s.step(m); err != nil {
			return err
		}
	}
	s.beats.due = s.beats.due || in.beat
	if in.tick {
		s.cpTicks++
		s.beats.quiet++
		s.replica.Tick()
	}
	return nil
}

func (s *shard) step(m *pb.Message) error {
	if len(m.GetEntries()) > 0 {
		s.beats.quiet = 0
	}
	if m.GetType() == pb.MsgApp && s.env.engine(s.id).backlogged() {
		return nil // drop it while the disk is backlogged; the leader resends it
	}
	err := s.replica.Step(m)
	if ahead := (*aheadError)(nil); err != nil && errors.As(err, &ahead) {
		s.env.cfg.Transport.Send(m.GetFrom(), s.id, append([]byte{noteByte, noteAhead}, u64s(s.replica.term, ahead.last)...))
	}
	if errors.Is(err, ErrMalformed) {
		s.env.log.Warn("raftstore: message rejected", "layer", "L5", "shard", s.id, "peer", m.GetFrom(), "error", err)
		return nil
	}
	return s.preserveOnFork(err)
}

// send sends or delays a message. A MsgSnap starts a snapshot stream.
func (s *shard) send(m *pb.Message) {
	if m.GetType() == pb.MsgSnap {
		s.startStream(m.GetTo(), m.GetTerm())
		return
	}
	if s.beats.take(m) {
		return
	}
	if s.held.take(m) {
		s.env.engine(s.id).armAnnounce()
		return
	}
	s.transmit(m)
}

// outgoing is a pool of *[]byte buffers for marshalling messages, which the transport copies.
var outgoing = sync.Pool{New: func() any { return new([]byte) }}

// transmit marshals a message for the transport.
func (s *shard) transmit(m *pb.Message) {
	buf := outgoing.Get().(*[]byte)
	defer outgoing.Put(buf)
	b, err := proto.MarshalOptions{}.MarshalAppend((*buf)[:0], m)
	if err != nil {
		panic(fmt.Sprintf("marshal %v: %v", m.GetType(), err))
	}
	*buf = b
	s.sendEncoded(m, b)
}

// doubt logs and persists entering (term != 0) or leaving recovery mode.
func (s *shard) doubt(term uint64) error {
	if term != 0 {
		s.env.log.Error("raftstore: this replica lost acknowledged entries; an older copy of the data directory was restored, or the disk lost writes", "layer", "L5", "shard", s.id,
			"hint", DoubtHint)
	} else {
		s.env.log.Info("raftstore: this replica has recovered all committed entries and votes again", "layer", "L5", "shard", s.id)
	}
	return s.log.noteDoubt(term)
}

// publish exposes the replica's progress to other goroutines. The full status is rebuilt once per
// tick and on significant changes.
func (s *shard) publish() { s.publishUnless(s.status.Load()) }

// forcePublish is like publish, but always rebuilds the status.
func (s *shard) forcePublish() { s.publishUnless(nil) }

// publishIndexes exposes the commit and applied indexes. It also runs for each entry with commands, because a
// proposer can read the status before the engine's turn ends.
func (s *shard) publishIndexes(applied uint64) {
	s.commit.Store(s.replica.commit) // first, so that describe never finds it below the applied index
	s.applied.Store(applied)
}

func (s *shard) publishUnless(old *ShardStatus) {
	r := s.replica
	s.publishIndexes(r.applied)
	defer s.published.Store(r.applied)
	if old != nil && old.statusTick == r.ticks && old.Term == r.term && old.Leader == r.lead && old.Role == roleOf(r.role) &&
		!r.confChanged && old.Ready == (r.ledTerm == r.term) && old.CheckpointIndex == s.log.checkpoint.index {
		return
	}
	size, sum := s.journal.end()
	st := &ShardStatus{
		Shard: s.id, Term: r.term, Leader: r.lead, Role: roleOf(r.role), Ready: r.ledTerm == r.term,
		FirstIndex: s.log.truncated + 1, LastIndex: s.log.last, CheckpointIndex: s.log.checkpoint.index,
		Voters: slices.Sorted(slices.Values(r.confState.GetVoters())), Learners: slices.Clone(r.confState.GetLearners()),
		JournalBytes: s.journal.Size(), JournalStart: s.journal.beginning().bytes, statusTick: r.ticks,
		AgreedIndex: s.digests.agreed, Differ: differing(s.digests, s.idleDigests), DigestsEqual: s.digests.compared, Doubtful: r.doubt.term != 0, reach: appliedPosition{logEnd{r.appliedTerm, r.applied}, journalDigest(size, sum)},
	}
	if r.role == raft.StateLeader {
		st.Followers = r.followers()
		st.JustElected = r.justElected()
	}
	s.status.Store(st)
	s.compareIdleDigest(st.reach)
}

func roleOf(st raft.StateType) Role {
	switch st {
	case raft.StateLeader:
		return RoleLeader
	case raft.StateCandidate, raft.StatePreCandidate:
		return RoleCandidate
	}
	return RoleFollower
}

// callOnShard runs fn on the shard's goroutine and waits for its result. fn must eventually call answer.
func callOnShard[T any](ctx context.Context, s *shard, fn func(answer func(T, error))) (T, error) {
	type result struct {
		v   T
		err error
	}
	ch := make(chan result, 1)
	var zero T
	if !s.mail.call(func() { fn(func(v T, err error) { ch <- result{v, err} }) }) {
		return zero, ErrStopped
	}
	select {
	case r := <-ch:
		return r.v, r.err
	case <-ctx.Done():
		return zero, ctx.Err()
	case <-s.done:
		select {
		case r := <-ch:
			return r.v, r.err
		default:
			return zero, ErrStopped
		}
	}
}

// maybeCheckpoint starts a state checkpoint if one is due and none is in progress, and reports
// whether it did. later defers it because another shard already froze in this turn, and the pauses
// would add up.
func (s *shard) maybeCheckpoint(later bool) bool {
	cfg := s.env.cfg
	idle := s.replica.applied == s.log.checkpoint.index && !s.journal.trimmed() && !s.hasUnsavedDerivedRows()
	if s.frozen.index == 0 && idle {
		s.awaitChanges()
	} else if s.frozen.index == 0 && s.checkpointCanWait() {
		s.cpTicks = s.phaseTicks()
	}
	pinned, deferred := s.pinsNeed()
	if deferred {
		return false
	}
	later = later && !pinned
	if s.frozen.index != 0 || later && !s.stopping || idle || s.stopping && s.replica.applied == s.log.checkpoint.index {
		return false
	}
	due := pinned || time.Duration(s.cpTicks)*cfg.TickInterval >= cfg.CheckpointInterval || s.replica.appliedBytes >= cfg.CheckpointBytes ||
		s.replica.confChanged || // a new member rejects snapshots that do not list it
		s.checkpointNeed() == NeedNow || s.env.watch.level() >= SpaceTight && s.journal.trimmed()
	due = due || s.needsClosedFile()
	if !due && !s.stopping && len(s.demands) == 0 {
		return false
	}
	start := time.Now()
	changes := s.machine.Freeze()
	if took := time.Since(start); took > freezeWarning {
		s.env.log.Warn("raftstore: slow freeze", "layer", "L5", "shard", s.id, "ms", took.Milliseconds())
	}
	s.cpTicks, s.cpOffset, s.replica.appliedBytes, s.replica.confChanged = 0, 0, 0, false
	s.cpSeq++
	s.frozenTick = s.replica.ticks
	size, sum := s.journal.end()
	s.frozen = checkpoint{
		index: s.replica.applied, term: s.replica.appliedTerm, conf: s.replica.confState,
		journalBytes: size, journalSum: sum, floor: s.journal.nextFloor(), machine: changes.Meta,
	}
	name, c := fmt.Sprintf("checkpoint-%d-%d", s.id, s.cpSeq), s.frozen
	s.background(func() { s.writeCheckpoint(name, changes, c) })
	return true
}

// awaitChanges offsets an idle shard's counters, so that its next checkpoint falls in this
// replica's slot of the interval.
func (s *shard) awaitChanges() {
	part, of := checkpointPhase(s.env.cfg.RaftID, s.replica.confState.GetVoters())
	s.cpOffset = s.env.cfg.CheckpointBytes * int64(part) / int64(of)
	s.cpTicks, s.replica.appliedBytes = s.phaseTicks(), s.cpOffset
}

// phaseTicks returns the start of this replica's slot in the checkpoint interval.
func (s *shard) phaseTicks() int {
	part, of := checkpointPhase(s.env.cfg.RaftID, s.replica.confState.GetVoters())
	return int(s.env.cfg.CheckpointInterval/s.env.cfg.TickInterval) * part / of
}

// checkpointCanWait reports whether too little has changed to justify a checkpoint, which costs the device over
// 100 KB however small it is. The log keeps the changes durable meanwhile.
func (s *shard) checkpointCanWait() bool {
	if max(s.replica.appliedBytes-s.cpOffset, 0) >= s.env.cfg.CheckpointMinBytes || s.journal.trimmed() {
		return false
	}
	need := s.checkpointNeed()
	return need == NeedNone || need == NeedForSpace && s.env.watch.level() < SpaceLow
}

func (s *shard) checkpointNeed() Need {
	if a, ok := s.machine.(Advisor); ok {
		return a.CheckpointNeed()
	}
	return NeedNone
}

// background runs a job in a goroutine. Close and Drop wait for it.
func (s *shard) background(fn func()) {
	s.jobs.Add(1)
	s.env.work.Go(func() {
		defer s.jobs.Done()
		fn()
	})
}

const freezeWarning = 20 * time.Millisecond

// writeCheckpoint runs in the background. It syncs the journal, then ingests the state and applied
// index atomically, possibly together with other shards' checkpoints.
func (s *shard) writeCheckpoint(name string, changes Changes, c checkpoint) {
	write := func() error {
		return s.env.group.put(&stateWrite{name: name, shard: s.id, changes: changes, frees: changes.FreedBytes > 0, c: c, prepare: func(w *stateWrite) error {
			w.gathered(s.env.group.pace)
			return s.journal.sync()
		}})
	}
	var err error
	if len(changes.Purge) > 0 {
		err = s.env.purges.after(s.id, c.index, changes.Purge, write)
	} else {
		err = write()
	}
	if err != nil {
		s.env.fatal(fmt.Errorf("shard %d: state checkpoint: %w", s.id, err))
		return
	}
	s.env.state.addGarbage(changes.FreedBytes)
	emptied := changes.Reclaim
	if durable := changes.Durable; durable != nil {
		changes = Changes{} // release the written rows first
		for durable() {
			runtime.Gosched() // let Apply run between steps
		}
	}
	s.mail.call(func() {
		s.checkpointWritten()
		s.reclaim(emptied)
	})
}

func (s *shard) checkpointWritten() {
	s.log.checkpoint, s.frozen = s.frozen, checkpoint{}
	s.machine.Thaw()
	if err := s.journal.drop(s.log.checkpoint.floor); err != nil { // leftover files are deleted at the next open
		s.env.log.Warn("raftstore: cannot delete journal files", "layer", "L5", "shard", s.id, "error", err)
	}
	s.completeCheckpointRequests()
	s.advancePins()
	s.shortenLog()
	wake(s.env.watch.written)
}

// shortenLog truncates the log, and stops the store if that fails.
func (s *shard) shortenLog() {
	if err := s.truncateLog(); err != nil {
		s.env.fatal(fmt.Errorf("shard %d: truncate log: %w", s.id, err))
	}
}

// activeRetainFactor multiplies Config.LogRetainBytes for a follower that lags but responds.
const activeRetainFactor = 4

// tightRetainPart divides Config.LogRetainBytes while space is tight, except for followers that respond.
const tightRetainPart = 8

// truncateLog drops entries covered by the checkpoint. It retains some for slightly lagging peers,
// because entries are cheaper to send than a snapshot.
func (s *shard) truncateLog() error {
	cfg := s.env.cfg
	target := s.log.checkpoint.index - min(s.log.checkpoint.index, cfg.LogRetainEntries)
	retain := cfg.LogRetainBytes
	if s.env.watch.level() >= SpaceTight {
		retain /= tightRetainPart
	}
	tooLarge := s.log.db.Exceeding(s.id, s.log.checkpoint.index, retain)
	if tooLarge == 0 && s.rescueNeedsLog() {
		return nil
	}
	tooFar := max(s.log.last-min(s.log.last, cfg.LogRetainMax), s.log.db.Exceeding(s.id, s.log.checkpoint.index, activeRetainFactor*cfg.LogRetainBytes))
	target = min(max(target, tooLarge), s.replica.slowestActive(tooFar))
	for _, index := range s.streams {
		target = min(target, index)
	}
	target = s.retained(target)
	// Each truncation writes a log record, so skip small ones.
	if step := 1 + min(cfg.LogRetainEntries/8, 64); target <= s.log.truncated || target < s.log.truncated+step && tooLarge == 0 {
		return nil
	}
	return s.log.truncate(target)
}

// raftLogger logs raft's errors as warnings and its other messages at debug level.
type raftLogger struct{ log *slog.Logger }

func (l *raftLogger) at(level slog.Level, format string, args []any) {
	if !l.log.Enabled(context.Background(), level) {
		return
	}
	text := fmt.Sprint(args...)
	if format != "" {
		text = fmt.Sprintf(format, args...)
	}
	l.log.Log(context.Background(), level, "raft: "+text, "layer", "L5")
}

func (l *raftLogger) Debug(v ...any)                 { l.at(slog.LevelDebug, "", v) }
func (l *raftLogger) Debugf(format string, v ...any) { l.at(slog.LevelDebug, format, v) }

func (l *raftLogger) Info(v ...any)                    { l.at(slog.LevelDebug, "", v) }
func (l *raftLogger) Infof(format string, v ...any)    { l.at(slog.LevelDebug, format, v) }
func (l *raftLogger) Warning(v ...any)                 { l.at(slog.LevelDebug, "", v) }
func (l *raftLogger) Warningf(format string, v ...any) { l.at(slog.LevelDebug, format, v) }
func (l *raftLogger) Error(v ...any)                   { l.at(slog.LevelWarn, "", v) }
func (l *raftLogger) Errorf(format string, v ...any)   { l.at(slog.LevelWarn, format, v) }
func (l *raftLogger) Fatal(v ...any)                   { panic(fmt.Sprint(v...)) }
func (l *raftLogger) Fatalf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
func (l *raftLogger) Panic(v ...any)                   { panic(fmt.Sprint(v...)) }
func (l *raftLogger) Panicf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
