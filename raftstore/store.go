package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Store hosts a process's replicas, which share a few engines and one write-ahead log.
type Store struct {
	*disk
	env     shardEnv
	shards  atomic.Pointer[[]*shard] // indexed by shard number, nil if absent; copy-on-write
	cancel  context.CancelFunc
	onFatal func(error)
	work    sync.WaitGroup // checkpoint writers, snapshot senders
	loops   sync.WaitGroup // ticker, marks writer

	started   atomic.Bool
	admin     chanLock // held by Bootstrap, Start, Create, Drop and Close
	watch     diskWatch
	reached   peerPositions
	receiving sync.Map      // shard → true while a snapshot for it is being received
	quit      chan struct{} // closed by Close
	failed    chan struct{} // closed by the first fatal error
	life      struct {
		sync.Mutex
		closed bool
		opened bool
		err    error // first fatal error
	}
}

// chanLock is a mutex that may be held across an fsync of the log. A goroutine that waits for a sync.Mutex stops the
// virtual time of a simulation, so a stalled fsync would never end.
type chanLock chan struct{}

func (l chanLock) Lock()   { l <- struct{}{} }
func (l chanLock) Unlock() { <-l }

// Open opens and validates the data in cfg.Dir. A fresh directory yields a store without shards.
// Open fails if the data is corrupt, belongs to another raft ID, or has lost log entries that no
// other node can supply.
func Open(cfg Config) (*Store, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("raftstore: config: %w", err)
	}
	s := &Store{onFatal: cfg.OnFatal, quit: make(chan struct{}), failed: make(chan struct{}), watch: newDiskWatch(), admin: make(chanLock, 1)}
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	err := s.guard(func() error {
		d, err := openDisk(cfg, s.fatal)
		if err != nil {
			return err
		}
		if err := d.checkFormat(); err != nil {
			return errors.Join(err, d.close())
		}
		s.life.Lock() // Pebble may already report a background failure
		s.env = shardEnv{
			cfg: &d.cfg, fs: d.fs, watch: &s.watch, state: d.state, purges: d.purges, log: cfg.Logger, fatal: s.fatal, ctx: ctx, work: &s.work,
			group: newStateGroup(newPacer(d.cfg.CheckpointInterval/2), d.state.write), senders: make(chan struct{}, maxSenders),
			limit: &limiter{perSecond: cfg.SnapshotBytesPerSecond},
		}
		for range d.cfg.Engines {
			e := newEngine(&s.env)
			e.sink.db = d.logDB
			s.env.engines = append(s.env.engines, e)
		}
		s.disk = d
		s.life.Unlock()
		if err := errors.Join(s.loadPositions(), s.openShards(d.present), d.accepted()); err != nil {
			return errors.Join(err, s.closeFiles())
		}
		return nil
	})
	if err != nil {
		cancel()
		return nil, fmt.Errorf("raftstore: open %s: %w", cfg.Dir, err)
	}
	return s, nil
}

// guard runs fn in a new goroutine, which a fatal Pebble error may exit, and waits for it.
func (s *Store) guard(fn func() error) error {
	ch := make(chan error, 1)
	go func() {
		finished := false
		var err error
		defer func() {
			if !finished {
				s.life.Lock()
				err = s.life.err
				s.life.Unlock()
			}
			ch <- err
		}()
		err = fn()
		finished = true
	}()
	return <-ch
}

func (s *Store) closeFiles() error {
	var err error
	for _, sh := range s.all() {
		err = errors.Join(err, sh.journal.close())
	}
	return errors.Join(err, s.disk.close())
}

func (s *Store) openShards(ids []uint32) error {
	shards := make([]*shard, 0, len(ids))
	for _, id := range ids {
		sh, err := s.openShard(id)
		if err != nil {
			for _, sh := range shards {
				err = errors.Join(err, sh.journal.close())
			}
			return fmt.Errorf("shard %d: %w", id, err)
		}
		shards = append(shards, sh)
	}
	s.life.Lock()
	defer s.life.Unlock()
	if s.life.err != nil {
		for _, sh := range shards {
			_ = sh.journal.close() // report the fatal error instead
		}
		return s.life.err
	}
	s.place(shards...)
	s.life.opened = true
	return nil
}

func (s *Store) openShard(id uint32) (*shard, error) {
	l, j, err := s.disk.openShard(id)
	if err != nil {
		return nil, err
	}
	r := s.state.reader(id)
	m, err := s.cfg.Machine(id, r, j)
	if _, derives := m.(deriver); derives && err == nil {
		err = catchPanic(func() error { return s.dropDamagedDerivedRows(id) })
	}
	if err == nil {
		err = catchPanic(func() error { return m.Restore(r, l.checkpoint.machine) })
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("machine: %w", err), j.close())
	}
	sh, err := newShard(&s.env, id, l, j, m)
	if err != nil {
		return nil, errors.Join(err, j.close())
	}
	s.reached.remind(sh)
	return sh, nil
}

// Bootstrap durably creates shards 0..shards-1 in a fresh directory, replicated by voters. Every
// voter must call it with the same arguments, before Start. It fails if shards already exist.
func (s *Store) Bootstrap(shards uint32, voters []uint64) error {
	if s.disk.known || s.started.Load() {
		return fmt.Errorf("raftstore: bootstrap: there are %d shards already", len(s.all()))
	}
	if shards == 0 || shards > MaxShards || !slices.Contains(voters, s.cfg.RaftID) || slices.Contains(voters, 0) {
		return fmt.Errorf("raftstore: bootstrap: invalid configuration: %d shards, voters %x, local raft ID %x", shards, voters, s.cfg.RaftID)
	}
	voters = slices.Compact(slices.Sorted(slices.Values(voters)))
	s.admin.Lock()
	defer s.admin.Unlock()
	err := s.guard(func() error {
		if err := s.disk.bootstrap(shards, voters); err != nil {
			return err
		}
		return s.openShards(s.disk.present)
	})
	if err != nil {
		return fmt.Errorf("raftstore: bootstrap: %w", err)
	}
	return nil
}

// Start starts the store's goroutines. Call it before Step and Receive.
func (s *Store) Start() {
	s.admin.Lock()
	defer s.admin.Unlock()
	if s.started.Swap(true) {
		return
	}
	for _, sh := range s.all() {
		e := s.env.engine(sh.id)
		e.shards = append(e.shards, sh)
	}
	for _, e := range s.env.engines {
		go e.run() // joined through done
	}
	s.loops.Go(s.tickLoop)
	s.loops.Go(s.marksLoop)
	s.loops.Go(s.spaceLoop)
	s.work.Go(s.reclaimLoop)
	s.work.Go(s.purgeLoop)
	s.work.Go(s.decayLoop)
}

// ticker returns a ticker aligned with Beat.
func (s *Store) ticker(interval time.Duration) *time.Ticker {
	t := time.NewTimer(UntilBeat(time.Now(), s.cfg.RaftID))
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.quit:
	}
	return time.NewTicker(interval)
}

// tickLoop ticks all shards. Missed ticks are coalesced, so that a stalled replica can hear from
// its leader before its election timeout fires.
func (s *Store) tickLoop() {
	t := s.ticker(s.cfg.TickInterval)
	defer t.Stop()
	for n := 1; ; n++ {
		select {
		case <-t.C:
			beat := n%s.cfg.heartbeatTicks() == 0
			for _, sh := range s.all() {
				sh.mail.tick(beat)
			}
			for _, e := range s.env.engines {
				e.signal()
			}
			s.watchSyncs(time.Now())
		case <-s.quit:
			return
		}
	}
}

func (s *Store) marksLoop() {
	t := s.ticker(marksInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			if err := s.marks.flush(); err != nil {
				s.fatal(fmt.Errorf("high-water marks: %w", err))
				return
			}
			s.reportPositions()
			if err := s.persistPositions(); err != nil {
				s.fatal(fmt.Errorf("applied positions of peers: %w", err))
				return
			}
		case <-s.quit:
			return
		}
	}
}

// fatal stops the store permanently.
func (s *Store) fatal(err error) {
	err = fmt.Errorf("raftstore: %w", err)
	s.life.Lock()
	first := s.life.err == nil
	if first {
		s.life.err = err
		close(s.failed)
	}
	shards, engines, opened := s.all(), s.env.engines, s.life.opened
	s.life.Unlock()
	if !first {
		return
	}
	for _, sh := range shards {
		sh.mail.finish(true)
	}
	for _, e := range engines {
		e.finish(true)
	}
	if opened { // otherwise Open returns the error
		s.onFatal(err)
	}
}

// shard returns the shard with the given ID, or nil.
func (s *Store) shard(id uint32) *shard {
	table := s.shards.Load()
	if table == nil || int64(id) >= int64(len(*table)) {
		return nil
	}
	return (*table)[id]
}

func (s *Store) running(id uint32) (*shard, error) {
	sh := s.shard(id)
	if sh == nil {
		return nil, fmt.Errorf("raftstore: shard %d: %w", id, ErrNoShard)
	}
	if !s.started.Load() {
		return nil, fmt.Errorf("raftstore: shard %d: %w", id, ErrStopped)
	}
	return sh, nil
}

// Shards lists the shards of this process in ascending order.
func (s *Store) Shards() []uint32 {
	shards := s.all()
	ids := make([]uint32, len(shards))
	for i, sh := range shards {
		ids[i] = sh.id
	}
	return ids
}

// Propose queues commands on a shard and never blocks. Each Done is called exactly once.
func (s *Store) Propose(shard uint32, ps []Proposal) {
	sh, err := s.running(shard)
	if err != nil {
		for _, p := range ps {
			p.answer(Result{Err: err})
		}
		return
	}
	if s.watch.trouble.Load() {
		ps = s.rejectNewWork(sh, ps)
	}
	sh.mail.propose(ps, s.cfg.MaxCommandBytes)
}

// ReadIndex is a linearizable read barrier. It waits until this replica, which must be the leader,
// has applied every write acknowledged before the call.
func (s *Store) ReadIndex(ctx context.Context, shard uint32) (index uint64, err error) {
	sh, err := s.running(shard)
	if err != nil {
		return 0, err
	}
	return callOnShard(ctx, sh, func(answer func(uint64, error)) { sh.replica.Read(answer) })
}

// Drain is like [Store.ReadIndex], but also waits for the entries that this replica has proposed and that have not
// committed yet. Any entry that is applied after it succeeds has therefore got its timestamp after the call began.
func (s *Store) Drain(ctx context.Context, shard uint32) error {
	sh, err := s.running(shard)
	if err != nil {
		return err
	}
	_, err = callOnShard(ctx, sh, func(answer func(struct{}, error)) {
		done := func(err error) { answer(struct{}{}, err) }
		sh.replica.Read(func(_ uint64, err error) {
			if err != nil {
				done(err)
				return
			}
			sh.replica.pending.awaitAll(done)
		})
	})
	return err
}

// WaitApplied returns when this replica has applied index.
func (s *Store) WaitApplied(ctx context.Context, shard uint32, index uint64) error {
	sh, err := s.running(shard)
	if err != nil {
		return err
	}
	if sh.published.Load() >= index {
		return nil
	}
	_, err = callOnShard(ctx, sh, func(answer func(struct{}, error)) {
		sh.replica.Await(index, func(err error) {
			sh.publish() // Status must reflect the awaited index
			answer(struct{}{}, err)
		})
	})
	return err
}

// Step delivers a raft message and takes ownership of msg. Malformed messages have no effect.
func (s *Store) Step(shard uint32, from uint64, msg []byte) error {
	sh, err := s.running(shard)
	if err != nil {
		if shard == noShard && s.started.Load() {
			return s.handlePositionReport(from, msg)
		}
		return err
	}
	if isNote(msg) {
		if err := s.note(sh, from, msg); err != nil {
			return fmt.Errorf("raftstore: shard %d: control message from %x: %w", shard, from, err)
		}
		return nil
	}
	m, err := decodeMessage(s.cfg.RaftID, from, msg)
	if err != nil {
		return fmt.Errorf("raftstore: shard %d: message: %w", shard, err)
	}
	sh.mail.message(m, len(msg))
	return nil
}

// PeerDown reports a broken connection. Shards led by that peer start an election immediately.
func (s *Store) PeerDown(raftID uint64) {
	s.reached.forget(raftID)
	for _, sh := range s.all() {
		sh.mail.call(func() { sh.replica.PeerDown(raftID) })
	}
}

// Receive installs a snapshot stream. A corrupt or truncated stream is rejected without effect.
func (s *Store) Receive(from uint64, r io.Reader) error {
	if !s.started.Load() {
		return fmt.Errorf("raftstore: snapshot from %x: %w", from, ErrStopped)
	}
	g := &stagedSnapshot{from: from, fs: s.fs}
	g.accept = func(h snapshotHeader) error {
		sh := s.shard(h.shard)
		if sh == nil {
			return fmt.Errorf("shard %d: %w", h.shard, ErrNoShard)
		}
		offered := sh.offered.Load()
		if h.base.bytes > 0 && (offered == nil || *offered != h.base) {
			return fmt.Errorf("shard %d: unrequested partial journal starting at byte %d: %w", h.shard, h.base.bytes, ErrMalformed)
		}
		if _, busy := s.receiving.LoadOrStore(h.shard, true); busy {
			return fmt.Errorf("shard %d: another snapshot is being received", h.shard)
		}
		g.shard, g.marked = h.shard, true
		g.unpin = sh.journal.pin() // keep the files that the stream extends until it is installed
		if g.ownFloor = sh.journal.beginning(); h.base.bytes > 0 && g.ownFloor.bytes > h.base.bytes {
			return fmt.Errorf("shard %d: the local journal was trimmed past byte %d before the transfer", h.shard, h.base.bytes)
		}
		begins := h.base
		if begins.bytes == 0 {
			begins = h.checkpoint.floor.journalBase
		}
		g.lineage = sh.lineage(begins)
		g.tables = s.state.stage(fmt.Sprintf("snapshot-%d", h.shard))
		return nil
	}
	defer func() {
		if g.marked {
			g.unpin()
			s.receiving.Delete(g.shard)
		}
	}()
	err := readSnapshot(r, g)
	if err == nil {
		err = g.finish()
	}
	sh := s.shard(g.shard)
	if err != nil {
		g.discard()
		if errors.Is(err, ErrDiverged) && sh != nil {
			sh.forked(err)
		}
		return fmt.Errorf("raftstore: snapshot from %x: %w", from, err)
	}
	if sh == nil { // dropped meanwhile
		g.discard()
		return fmt.Errorf("raftstore: snapshot from %x: shard %d: %w", from, g.shard, ErrNoShard)
	}
	_, err = callOnShard(s.env.ctx, sh, func(answer func(struct{}, error)) { g.answer, sh.arrived = answer, g })
	if err != nil {
		return fmt.Errorf("raftstore: snapshot from %x: %w", from, err)
	}
	return nil
}

// TransferLeader transfers a shard's leadership and waits until the target is known to lead. It
// fails with *NotLeaderError, *TransferError or ErrStopped. Proposals are held during the transfer,
// for at most one election timeout.
func (s *Store) TransferLeader(ctx context.Context, shard uint32, to uint64) error {
	sh, err := s.running(shard)
	if err != nil {
		return err
	}
	if s.watch.peerReported(to, diskStall) {
		return &TransferError{Shard: shard, To: to, Reason: "the target's disk is stalled"}
	}
	_, err = callOnShard(ctx, sh, func(answer func(struct{}, error)) {
		sh.replica.TransferLeader(to, func(err error) {
			sh.publish() // Status must reflect the transfer
			answer(struct{}{}, err)
		})
	})
	return err
}

// Status returns the status of every local shard. It never blocks.
func (s *Store) Status() []ShardStatus {
	shards := s.all()
	all := make([]ShardStatus, len(shards))
	for i, sh := range shards {
		all[i] = sh.describe()
	}
	return all
}

// ShardStatus returns the status of one shard, or false if there is no local replica.
func (s *Store) ShardStatus(shard uint32) (ShardStatus, bool) {
	if sh := s.shard(shard); sh != nil {
		return sh.describe(), true
	}
	return ShardStatus{}, false
}

func (s *shard) describe() ShardStatus {
	st := *s.status.Load()
	st.Applied = s.applied.Load()
	st.Commit = s.commit.Load()
	st.QueuedCommands = s.mail.queued()
	return st
}

// Reader returns a reader for a shard's checkpointed state, or nil if there is no local replica.
func (s *Store) Reader(shard uint32) Reader {
	if sh := s.shard(shard); sh != nil {
		return sh.reader
	}
	return nil
}

// Journal returns a shard's journal, or nil if there is no local replica.
func (s *Store) Journal(shard uint32) Journal {
	if sh := s.shard(shard); sh != nil {
		return sh.journal
	}
	return nil
}
