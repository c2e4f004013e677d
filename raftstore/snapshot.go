package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// maxSenders limits the snapshots that a process sends concurrently. Others wait.
const maxSenders = 2

// errNotMember means that the checkpoint predates the peer's membership, so the peer would reject
// it. A newer checkpoint follows shortly.
var errNotMember = errors.New("the peer is not a member as of the state checkpoint")

func isMember(c *pb.ConfState, id uint64) bool {
	return slices.Contains(c.GetVoters(), id) || slices.Contains(c.GetLearners(), id)
}

// startStream sends the shard's latest state checkpoint. It always reports the result to raft,
// which would otherwise stop sending to that peer.
func (s *shard) startStream(to, term uint64) {
	if _, busy := s.streams[to]; busy {
		return // the running stream will report its result
	}
	s.streams[to] = s.log.checkpoint.index
	member := isMember(s.log.checkpoint.conf, to)
	s.background(func() {
		err := errNotMember
		if member {
			err = s.sendSnapshot(to, term)
		}
		if err != nil && member {
			s.env.log.Warn("raftstore: snapshot not delivered", "layer", "L5", "shard", s.id, "peer", to, "error", err)
		}
		s.mail.call(func() {
			if err == nil {
				s.delivered(to, s.streams[to])
			}
			delete(s.streams, to)
			s.replica.ReportSnapshot(to, err == nil)
		})
	})
}

func (s *shard) sendSnapshot(to, term uint64) error {
	select {
	case s.env.senders <- struct{}{}:
		defer func() { <-s.env.senders }()
	case <-s.env.ctx.Done():
		return ErrStopped
	}
	base := s.commonJournal(to)
	return s.env.cfg.Transport.SendSnapshot(s.env.ctx, to, func(w io.Writer) error {
		return s.writeSnapshot(s.env.limit.writer(s.env.ctx, w), term, base)
	})
}

// commonJournal returns the journal prefix that a peer already has, if the transport can query it.
// The journal is by far the largest part of a shard, and a returning replica lacks only its tail.
func (s *shard) commonJournal(to uint64) journalBase {
	asker, ok := s.env.cfg.Transport.(JournalAsker)
	if !ok {
		return journalBase{}
	}
	size, sum, err := asker.AskJournal(s.env.ctx, to, s.id)
	if err != nil || size <= 0 {
		return journalBase{}
	}
	segs, have, err := s.journal.acquire()
	if err != nil {
		return journalBase{}
	}
	defer func() { _ = s.journal.release(segs) }()
	if size > have || size < segs[0].start { // no usable common prefix; send the whole journal
		return journalBase{}
	}
	if got, err := sumJournal(segs, size); err != nil || got != sum {
		s.env.log.Warn("raftstore: a peer's journal is not a prefix of the local journal", "layer", "L5", "shard", s.id, "peer", to, "bytes", size, "error", err)
		return journalBase{}
	}
	return journalBase{size, sum}
}

// JournalBase returns the length and CRC32C of a shard's durable journal. It serves AskJournal.
func (s *Store) JournalBase(shard uint32) (size int64, sum uint32, err error) {
	sh, err := s.running(shard)
	if err != nil {
		return 0, 0, err
	}
	base, err := callOnShard(s.env.ctx, sh, func(answer func(journalBase, error)) {
		c := sh.log.checkpoint
		sh.offered.Store(&journalBase{c.journalBytes, c.journalSum})
		answer(journalBase{c.journalBytes, c.journalSum}, nil)
	})
	return base.bytes, base.sum, err
}

// sumJournal returns the CRC32C of a journal's first size bytes, including trimmed data.
func sumJournal(segs []*segment, size int64) (sum uint32, err error) {
	sum = segs[0].sum
	err = eachSegmentPiece(segs, segs[0].start, size, func(p []byte) error {
		sum = crc32.Update(sum, castagnoli, p)
		return nil
	})
	return sum, err
}

// eachPiece calls fn with successive chunks of the file range [from, to).
func eachPiece(f vfs.File, from, to int64, fn func([]byte) error) error {
	buf := make([]byte, min(chunkBytes, max(to-from, 0)))
	for at := from; at < to; {
		n := int(min(int64(len(buf)), to-at))
		if _, err := f.ReadAt(buf[:n], at); err != nil {
			return err
		}
		if err := fn(buf[:n]); err != nil {
			return err
		}
		at += int64(n)
	}
	return nil
}

// stagedSnapshot is a received snapshot on disk that is not installed yet. The receiving goroutine
// builds it through the snapshotSink methods and then hands it to the shard.
type stagedSnapshot struct {
	snapshotHeader
	from        uint64
	marked      bool // the shard is marked as receiving
	unpin       func()
	ownFloor    journalFloor // floor of the local journal that the stream extends
	lineage     lineage      // verifies the stream against the local journal
	fs          vfs.FS
	tables      stagedState
	journalPath string
	journalFile vfs.File
	keys        int
	accept      func(snapshotHeader) error
	adopt       func(*checkpoint) // optionally modifies the checkpoint before it is written
	answer      func(struct{}, error)
}

func (g *stagedSnapshot) begin(h snapshotHeader) error {
	if err := g.accept(h); err != nil {
		return err
	}
	if g.adopt != nil {
		g.adopt(&h.checkpoint)
	}
	if h.checkpoint.whole = h.base.bytes == 0; !h.checkpoint.whole {
		h.checkpoint.floor = g.ownFloor
	}
	g.snapshotHeader = h
	meta, err := encodeCheckpoint(h.checkpoint)
	if err != nil {
		return err
	}
	if err := g.tables.set(checkpointKey(h.shard), meta); err != nil {
		return err
	}
	if err := g.tables.cut(); err != nil {
		return err
	}
	g.journalPath = g.tables.journalPath()
	f, err := g.fs.Create(g.journalPath, vfs.WriteCategoryUnspecified)
	if err == nil {
		g.journalFile = withPeriodicSync(f)
	}
	return err
}

func (g *stagedSnapshot) put(key, value []byte) error {
	g.keys++
	return g.tables.set(stateKey(g.shard, key), value)
}

func (g *stagedSnapshot) journal(p []byte) error {
	g.lineage.follow(p)
	_, err := g.journalFile.Write(p)
	return err
}

// finish makes the files of a verified stream durable. Only such a stream proves a fork: until its checksum has
// matched, a difference may be damage on the sender's disk.
func (g *stagedSnapshot) finish() error {
	if g.lineage.differs() {
		return &forkError{g.from, 0, fmt.Sprintf("this replica has %d bytes of committed journal", g.lineage.mine.bytes)}
	}
	f := g.journalFile
	g.journalFile = nil
	return errors.Join(f.Sync(), f.Close(), g.tables.cut())
}

// discard removes the staged files. Files left by a crash are removed at the next open.
func (g *stagedSnapshot) discard() {
	if g.journalFile != nil {
		_ = g.journalFile.Close()
	}
	if g.journalPath != "" {
		_ = g.fs.Remove(g.journalPath)
	}
	if g.tables != nil {
		_ = g.tables.abort()
	}
}

// offerArrived passes a received snapshot to raft, unless a checkpoint is in progress.
func (s *shard) offerArrived() error {
	g := s.arrived
	if g == nil || s.frozen.index != 0 {
		return nil
	}
	s.arrived, s.staged = nil, g
	err := s.step(&pb.Message{
		Type: pb.MsgSnap.Enum(), To: new(s.env.cfg.RaftID), From: new(g.from), Term: new(g.term),
		Snapshot: &pb.Snapshot{Metadata: g.checkpoint.snapshotMetadata()},
	})
	if err == nil {
		err = s.replica.Process()
	}
	if err != nil {
		return err
	}
	if s.staged != nil { // raft ignored the snapshot
		s.staged = nil
		g.discard()
		g.answer(struct{}{}, nil)
	}
	return nil
}

func (s *shard) dropStaged(err error) {
	for _, g := range []*stagedSnapshot{s.arrived, s.staged} {
		if g != nil {
			g.discard()
			g.answer(struct{}{}, err)
		}
	}
	s.arrived, s.staged = nil, nil
}

// takeJournal adopts the staged journal. A full journal is renamed into place; a partial one is
// appended to the existing files. Data covered by the current checkpoint is preserved, and later
// bytes become valid only when the state is replaced. journal.reset then deletes obsolete files.
func (s *shard) takeJournal(g *stagedSnapshot) error {
	if g.base.bytes == 0 {
		to := g.fs.PathJoin(s.journal.dir, segmentName(s.id, g.checkpoint.floor.journalBase))
		return errors.Join(g.fs.Rename(g.journalPath, to), syncDir(g.fs, s.journal.dir))
	}
	from, err := g.fs.Open(g.journalPath)
	if err != nil {
		return err
	}
	defer from.Close()
	at := max(g.base.bytes, s.log.checkpoint.journalBytes)
	used, left, err := openSegments(g.fs, s.journal.dir, s.id, extent{g.ownFloor.journalBase, at, s.log.checkpoint.whole})
	if err != nil {
		return err
	}
	last := used[len(used)-1]
	err = removeSegments(g.fs, left) // the stream also contains the data after the checkpoint
	if err == nil {
		err = eachPiece(from, at-g.base.bytes, g.checkpoint.journalBytes-g.base.bytes, func(p []byte) error {
			_, err := last.file.WriteAt(p, at-last.start)
			at += int64(len(p))
			return err
		})
	}
	if err == nil {
		err = last.file.Sync()
	}
	return errors.Join(err, closeSegments(used), g.fs.Remove(g.journalPath))
}

// installStep lets tests inject a failure between installation steps.
var installStep func(string) error

func runInstallStep(step string) error {
	if installStep == nil {
		return nil
	}
	return installStep(step)
}

// install replaces the log, state, journal and machine with the staged snapshot. After a crash,
// Open completes or rolls back the installation. Until the state is replaced, the journal files
// still cover the old checkpoint. Afterwards, the record written by beginInstall makes Open reset
// the log.
func (s *shard) install(sn *pb.Snapshot, hs *pb.HardState) error {
	g := s.staged
	if g == nil || g.checkpoint.index != sn.GetMetadata().GetIndex() || g.checkpoint.term != sn.GetMetadata().GetTerm() {
		return fmt.Errorf("raft installs a snapshot at %d that is not staged", sn.GetMetadata().GetIndex())
	}
	// The snapshot may include erasures that this replica never applied.
	return s.env.purges.after(s.id, 0, nil, func() error { return s.replaceWith(g, hs) })
}

// replaceWith replaces the shard's journal, state and log with a staged snapshot.
func (s *shard) replaceWith(g *stagedSnapshot, hs *pb.HardState) error {
	c := g.checkpoint
	if raft.IsEmptyHardState(hs) {
		hs = &s.log.hard
	}
	if err := s.log.beginInstall(c.index); err != nil {
		return err
	}
	if err := runInstallStep("noted"); err != nil {
		return err
	}
	if err := s.takeJournal(g); err != nil {
		return err
	}
	if err := runInstallStep("journal"); err != nil {
		return err
	}
	if err := g.tables.install(s.id); err != nil {
		return err
	}
	if err := runInstallStep("replaced"); err != nil {
		return err
	}
	if err := s.journal.reset(c); err != nil { // must come after the replacement: it deletes files that the old state needs
		return err
	}
	if err := runInstallStep("state"); err != nil {
		return err
	}
	if err := s.log.reset(c.index, c.term, hs); err != nil {
		return err
	}
	s.log.checkpoint, s.staged = c, nil
	if err := s.machine.Restore(s.reader, c.machine); err != nil {
		return err
	}
	s.digests.since = c.index
	s.completeCheckpointRequests() // an idle shard writes no further checkpoint
	s.env.log.Info("raftstore: snapshot installed", "layer", "L5", "shard", s.id, "index", c.index, "term", c.term)
	g.answer(struct{}{}, nil)
	return nil
}
