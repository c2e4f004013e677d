package raftstore

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
)

// An almost full or slow disk does not stop the store. While less than Config.DiskReserveBytes is
// free, new work is rejected so that existing work can still finish or be deleted. While a log
// write takes longer than Config.StallAfter, the node transfers its leaderships away. The store
// stops only if the disk fills up completely or fails.
const (
	spaceInterval = time.Second // between free space checks
	diskNoteKept  = 5 * time.Second
	stallCooldown = 10 * time.Second // leadership is not transferred back during this time
)

// DiskHealth describes the state of a store's disk.
type DiskHealth struct {
	FreeBytes    int64 // -1 if unknown
	ReserveBytes int64 // new work is rejected below this much free space; 0 if disabled
	UsedBytes    int64 // size of the data directory; 0 without a budget
	BudgetBytes  int64 // new work is rejected above 7/8 of this; 0 if disabled
	Low          bool  // new work is being rejected
	Stalled      bool  // a log write is stalled, or was in the last ten seconds
	Stalls       uint64
	Pending      time.Duration // age of the current log write
	Refused      uint64        // proposals rejected with ErrDiskFull
}

// diskWatch tracks the health of the local disk and the peers' disks.
type diskWatch struct {
	free    atomic.Int64
	used    atomic.Int64
	low     atomic.Bool
	stalled atomic.Bool
	stalls  atomic.Uint64
	refused atomic.Uint64
	trouble atomic.Bool // some node is low on space, so proposals must be checked individually

	space     atomic.Pointer[Space] // nil before the first measurement
	measuring sync.Mutex            // held by checkSpace
	written   chan struct{}         // capacity 1: a state checkpoint was written
	due       chan struct{}         // capacity 1: there may be space to reclaim
	turn      chan struct{}         // capacity 1: held while space is reclaimed
	compacted bool                  // garbage from before the start is gone; guarded by turn

	mu struct {
		sync.Mutex
		peers        map[uint64]diskNote
		lastStall    time.Time
		lastTransfer time.Time // last attempt to transfer leaderships
		notifiedAt   time.Time // last notification to peers
		toldFlags    byte
	}
}

func newDiskWatch() diskWatch {
	return diskWatch{written: make(chan struct{}, 1), due: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
}

type diskNote struct {
	flags byte
	at    time.Time
}

// A disk status message is a control message (see noteByte) with these flags:
//
//	0 u8, kind u8 (2), flags u8
const (
	noteDisk       = 2
	diskLow   byte = 1
	diskStall byte = 2
	diskFlags      = diskLow | diskStall
)

func decodeDiskNote(b []byte) (flags byte, err error) {
	if len(b) != 3 || b[2]&^diskFlags != 0 {
		return 0, fmt.Errorf("unrecognized disk status message of %d bytes: %w", len(b), ErrMalformed)
	}
	return b[2], nil
}

// LogSyncs returns the number of fsyncs of the write-ahead log since Open.
func (s *Store) LogSyncs() uint64 { return s.env.engine(0).sink.db.Syncs() } // the engines share one log

// DiskHealth returns the current state of the disk.
func (s *Store) DiskHealth() DiskHealth {
	w := &s.watch
	h := DiskHealth{FreeBytes: w.free.Load(), ReserveBytes: max(s.cfg.DiskReserveBytes, 0),
		UsedBytes: w.used.Load(), BudgetBytes: s.cfg.DiskBudgetBytes, Low: w.low.Load(), Stalled: w.stalled.Load(),
		Stalls: w.stalls.Load(), Refused: w.refused.Load()}
	for _, e := range s.env.engines {
		h.Pending = max(h.Pending, e.pendingSync(time.Now()))
	}
	return h
}

// pendingSync returns the age of the current log write. It is safe for concurrent use.
func (e *engine) pendingSync(now time.Time) time.Duration {
	if since := e.waiting.Load(); since != nil {
		return max(now.Sub(*since), 0)
	}
	return 0
}

// updateTrouble expires old peer reports and recomputes the trouble flag.
func (s *Store) updateTrouble(now time.Time) {
	w := &s.watch
	w.mu.Lock()
	defer w.mu.Unlock()
	trouble := w.low.Load()
	for id, n := range w.mu.peers {
		if now.Sub(n.at) > diskNoteKept {
			delete(w.mu.peers, id)
			continue
		}
		trouble = trouble || n.flags&diskLow != 0
	}
	w.trouble.Store(trouble)
}

func (s *Store) heardDisk(from uint64, flags byte) {
	w := &s.watch
	w.mu.Lock()
	if w.mu.peers == nil {
		w.mu.peers = map[uint64]diskNote{}
	}
	if flags == 0 {
		delete(w.mu.peers, from)
	} else {
		w.mu.peers[from] = diskNote{flags, time.Now()}
	}
	w.mu.Unlock()
	s.updateTrouble(time.Now())
}

// peerReported reports whether a peer recently reported flag for its disk.
func (w *diskWatch) peerReported(id uint64, flag byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, ok := w.mu.peers[id]
	return ok && n.flags&flag != 0 && time.Since(n.at) <= diskNoteKept
}

// full reports whether new work for a shard led by this node must be rejected. That is the case if
// the local disk is low on space, or if no majority of the voters has enough space.
func (s *Store) full(sh *shard) bool {
	st := sh.status.Load()
	if st.Leader != s.cfg.RaftID {
		return false // rejected later with NotLeaderError
	}
	return s.watch.low.Load() || s.peersLackSpace(st.Voters)
}

// PeersLackSpace reports whether so many of a shard's other voters are low on space that the rest are no majority.
func (s *Store) PeersLackSpace(shard uint32) bool {
	sh := s.shard(shard)
	return sh != nil && s.peersLackSpace(sh.status.Load().Voters)
}

func (s *Store) peersLackSpace(voters []uint64) bool {
	room := 0
	for _, id := range voters {
		if id == s.cfg.RaftID || !s.watch.peerReported(id, diskLow) {
			room++
		}
	}
	return room <= len(voters)/2
}

// RejectsNew reports whether this node leads a shard and would now reject its proposals that are marked New.
func (s *Store) RejectsNew(shard uint32) bool {
	if !s.watch.trouble.Load() {
		return false
	}
	sh := s.shard(shard)
	return sh != nil && s.full(sh)
}

// rejectNewWork fails the proposals marked New if the shard is full, and returns the others.
func (s *Store) rejectNewWork(sh *shard, ps []Proposal) []Proposal {
	if !slices.ContainsFunc(ps, func(p Proposal) bool { return p.New }) || !s.full(sh) {
		return ps
	}
	keep := make([]Proposal, 0, len(ps))
	for _, p := range ps {
		if p.New {
			s.watch.refused.Add(1)
			p.answer(Result{Err: ErrDiskFull})
		} else {
			keep = append(keep, p)
		}
	}
	return keep
}

// watchSyncs runs every tick and handles stalled log writes.
func (s *Store) watchSyncs(now time.Time) {
	w := &s.watch
	stuck := false
	for _, e := range s.env.engines {
		stuck = stuck || e.pendingSync(now) > s.cfg.StallAfter
	}
	w.mu.Lock()
	if stuck {
		w.mu.lastStall = now
	}
	stalled := stuck || !w.mu.lastStall.IsZero() && now.Sub(w.mu.lastStall) < stallCooldown
	began := stalled && !w.stalled.Swap(stalled)
	if !stalled {
		w.stalled.Store(false)
	}
	offer := stuck && now.Sub(w.mu.lastTransfer) > time.Second
	if offer {
		w.mu.lastTransfer = now
	}
	w.mu.Unlock()
	if began {
		w.stalls.Add(1)
		s.cfg.Logger.Error("raftstore: log write stalled; transferring leaderships", "layer", "L5", "after", s.cfg.StallAfter)
	}
	s.broadcastDiskStatus(now)
	if !offer {
		return
	}
	for _, sh := range s.all() {
		sh.mail.call(sh.shedLeadership)
	}
}

// broadcastDiskStatus sends the disk status to peers when it changes, and every second while the disk is
// unhealthy.
func (s *Store) broadcastDiskStatus(now time.Time) {
	w := &s.watch
	var flags byte
	if w.low.Load() {
		flags |= diskLow
	}
	if w.stalled.Load() {
		flags |= diskStall
	}
	w.mu.Lock()
	tell := flags != w.mu.toldFlags || flags != 0 && now.Sub(w.mu.notifiedAt) >= time.Second
	if tell {
		w.mu.notifiedAt, w.mu.toldFlags = now, flags
	}
	w.mu.Unlock()
	if !tell {
		return
	}
	notifiedAt := map[uint64]bool{s.cfg.RaftID: true}
	for _, sh := range s.all() {
		st := sh.status.Load()
		for _, id := range slices.Concat(st.Voters, st.Learners) {
			if !notifiedAt[id] {
				notifiedAt[id] = true
				s.cfg.Transport.Send(id, sh.id, []byte{noteByte, noteDisk, flags})
			}
		}
	}
}

// shedLeadership transfers leadership to the most up-to-date responsive follower whose disk is not
// stalled.
func (s *shard) shedLeadership() {
	if s.replica.role != raft.StateLeader {
		return
	}
	best := s.replica.mostAdvanced(func(id uint64) bool { return s.env.watch.peerReported(id, diskStall) })
	if best.RaftID == 0 {
		return
	}
	s.replica.TransferLeader(best.RaftID, func(err error) {
		if err != nil {
			s.env.log.Warn("raftstore: leadership transfer failed", "layer", "L5", "shard", s.id, "peer", best.RaftID, "error", err)
		}
	})
}
