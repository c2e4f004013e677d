package raftstore

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// termRaise is the gap between the highest known term of an old group and the first term of its
// successor. The old group may have kept running after the backup, and its terms must never look
// current. No group sees a million elections, and 2^42 such gaps fit below maxIndex.
const termRaise = 1 << 20

// Seed initializes a fresh directory from a backup or a surviving node. All members of the new
// cluster must use the same source, voters, commands and timestamp. Each needs its own directory
// and a raft ID that was never used. The directory is not valid until Finish.
//
// Each shard continues from the end of the source with one extra entry, whose commands introduce
// the new cluster to the state machine. That entry is treated as committed, because all members
// have it and no leader has been elected yet.
type Seed struct {
	d      *disk
	voters []uint64
	millis int64
	logs   wal.Batch
	marks  []mark
	err    error
}

// SeedConfig configures a Seed. All fields are required.
type SeedConfig struct {
	Dir        string // empty or absent
	RaftID     uint64
	Voters     []uint64
	TimeMillis int64 // timestamp of the commands
	Config     Config
}

// SeedShard is one shard of the source.
type SeedShard struct {
	// Stream is the output of Store.Backup. If it is a bufio.Reader of 256 KiB, no data after the
	// shard's stream is consumed. If nil, the shard is lost and starts empty; see Survivor.Lost.
	Stream io.Reader
	// Commands returns at least one command for the new cluster's first entry. NewTerm, Index and
	// Last are set in its argument.
	Commands func(SeedInfo) [][]byte
	Journal  JournalSight
	// FirstTerm, unless nil, chooses NewTerm given the highest term of the source.
	FirstTerm func(highest uint64) uint64

	tail func(fn func(*pb.Entry) error) error // iterates over the entries after the stream's index
	term uint64                               // the new term must exceed this
}

// JournalSight observes a journal while it is streamed. An error rejects the source.
type JournalSight struct {
	Floor  func(note []byte) error   // called first, with the TrimJournal note or nil if the journal is untrimmed
	Record func(record []byte) error // called for every record; may be nil
	Row    func(key, value []byte)   // called by CheckStream for every row of the state; may be nil
	Meta   func(meta []byte)         // called before Floor with the checkpoint's metadata, whose checksum is not verified yet; may be nil
}

// SeedInfo describes the data that a shard was seeded with.
type SeedInfo struct {
	Shard        uint32
	Index, Term  uint64 // position of the source's state
	Last         uint64 // last index of the source's log; entries after Index are kept
	NewTerm      uint64 // above every term of the source
	JournalBytes int64
	Keys         int
}

// NewSeed starts seeding cfg.Dir.
func NewSeed(cfg SeedConfig) (*Seed, error) {
	c := cfg.Config
	c.Dir, c.RaftID = cfg.Dir, cfg.RaftID
	c.Machine = func(uint32, Reader, Journal) (Machine, error) { return nil, ErrStopped } // never called
	c.Transport = noTransport{}
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, fmt.Errorf("raftstore: seed: %w", err)
	}
	voters := slices.Compact(slices.Sorted(slices.Values(cfg.Voters)))
	if !slices.Contains(voters, cfg.RaftID) || voters[0] == 0 {
		return nil, fmt.Errorf("raftstore: seed: voters %x must be non-zero and include this node, %x", voters, cfg.RaftID)
	}
	fs := c.FS
	if fs == nil {
		fs = vfs.Default
	}
	if names, err := wal.List(fs, cfg.Dir); err == nil && len(names) > 0 {
		return nil, fmt.Errorf("raftstore: seed: %s is not empty: it contains %s", cfg.Dir, names[0])
	} else if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("raftstore: seed: %w", err)
	}
	s := &Seed{voters: voters, millis: cfg.TimeMillis}
	d, err := openDisk(c, func(err error) { panic(err) })
	if err != nil {
		return nil, fmt.Errorf("raftstore: seed: %w", err)
	}
	s.d = d
	return s, nil
}

type noTransport struct{ Transport }

// Add seeds the next shard, starting with shard 0.
func (s *Seed) Add(sh SeedShard) (SeedInfo, error) {
	info, err := s.add(sh)
	if err != nil {
		err = fmt.Errorf("raftstore: seed: shard %d: %w", len(s.marks), err)
		s.err = err
	}
	return info, err
}

func (s *Seed) add(sh SeedShard) (info SeedInfo, err error) {
	id := uint32(len(s.marks))
	if s.err != nil {
		return info, s.err
	}
	if sh.Commands == nil {
		return info, errors.New("SeedShard.Commands is required")
	}
	if sh.Stream == nil {
		c := checkpoint{index: bootIndex, term: bootTerm, conf: &pb.ConfState{Voters: s.voters}}
		if err := s.d.state.write(fmt.Sprintf("seed-%d", id), []*stateWrite{{shard: id, c: c}}, nil); err != nil {
			return info, err
		}
		info = SeedInfo{Shard: id, Index: c.index, Term: c.term, Last: c.index, NewTerm: max(c.term, sh.term) + termRaise}
		return info, s.writeLog(&info, sh)
	}
	g := &stagedSnapshot{fs: s.d.fs, tables: s.d.state.stage(fmt.Sprintf("seed-%d", id))}
	g.accept = func(h snapshotHeader) error {
		if h.shard != id {
			return fmt.Errorf("the stream belongs to shard %d: %w", h.shard, ErrMalformed)
		}
		if h.base.bytes > 0 {
			return errNotWhole
		}
		return nil
	}
	g.adopt = func(c *checkpoint) { c.conf = &pb.ConfState{Voters: s.voters} }
	var sink snapshotSink = g
	if sh.Journal.Record != nil {
		sink = &frameCheck{snapshotSink: g, sight: sh.Journal}
	}
	err = readSnapshot(sh.Stream, sink)
	if f, ok := sink.(*frameCheck); ok && err == nil {
		err = f.end()
	}
	if err == nil {
		err = g.finish()
	}
	if err != nil {
		g.discard()
		return info, err
	}
	if err := s.d.fs.Rename(g.journalPath, s.d.fs.PathJoin(s.d.path("journal"), segmentName(id, g.checkpoint.floor.journalBase))); err != nil {
		return info, err
	}
	if err := g.tables.install(id); err != nil {
		return info, err
	}
	c := g.checkpoint
	info = SeedInfo{Shard: id, Index: c.index, Term: c.term, Last: c.index, JournalBytes: c.journalBytes, Keys: g.keys,
		NewTerm: max(g.term, c.term, sh.term) + termRaise}
	return info, s.writeLog(&info, sh)
}

// writeLog builds the new log from the source's entries after its checkpoint, followed by the new
// cluster's commands.
func (s *Seed) writeLog(info *SeedInfo, sh SeedShard) error {
	term := info.Term
	put := func(e *pb.Entry) error {
		if e.GetIndex() != info.Last+1 || e.GetTerm() < term || e.GetTerm() >= maxIndex {
			return fmt.Errorf("log entry %d does not follow %d: %w", e.GetIndex(), info.Last, ErrCorrupt)
		}
		info.Last, term = e.GetIndex(), e.GetTerm()
		info.NewTerm = max(info.NewTerm, term+termRaise)
		if e.GetType() != pb.EntryNormal { // drop the old cluster's membership changes
			e = &pb.Entry{Type: pb.EntryNormal.Enum(), Index: e.Index, Term: e.Term}
		}
		s.logs.Put(info.Shard, e.GetIndex(), binary.AppendUvarint([]byte{byte(e.GetType())}, e.GetTerm()), e.GetData())
		return nil
	}
	if sh.tail != nil {
		if err := sh.tail(put); err != nil {
			return err
		}
	}
	if highest := info.NewTerm - termRaise; sh.FirstTerm != nil {
		info.NewTerm = max(sh.FirstTerm(highest), highest+1)
	}
	kept := info.Last
	commands := sh.Commands(*info)
	if len(commands) == 0 || len(commands) > maxCommandsPerEntry {
		return fmt.Errorf("invalid number of commands for the first entry: %d", len(commands))
	}
	ps := make([]Proposal, len(commands))
	for i, c := range commands {
		ps[i].Command = c
	}
	err := put(&pb.Entry{Type: pb.EntryNormal.Enum(), Index: new(kept + 1), Term: new(info.NewTerm),
		Data: packEntry(nil, entryHeader{timeMillis: s.millis}, ps)})
	info.NewTerm, info.Last = term, kept
	last := kept + 1
	s.logs.Set(logKey(info.Shard, 'h'), u64s(term, 0, last))
	s.logs.Set(logKey(info.Shard, 't'), u64s(info.Index, info.Term))
	s.marks = append(s.marks, mark{term, 0, last})
	return err
}

// Finish durably commits the seeded shards.
func (s *Seed) Finish() error {
	err := s.err
	if err == nil && len(s.marks) == 0 {
		err = errors.New("no shards")
	}
	if err == nil {
		err = errors.Join(syncDir(s.d.fs, s.d.path("journal")), s.d.adopt(&s.logs, s.marks))
	}
	if err = errors.Join(err, s.close()); err != nil {
		return fmt.Errorf("raftstore: seed: %w", err)
	}
	return nil
}

// Abort abandons the seed. The directory is left unusable.
func (s *Seed) Abort() { _ = s.close() }

func (s *Seed) close() error {
	if s.d == nil {
		return nil
	}
	d := s.d
	s.d = nil
	return d.close()
}

// frameCheck passes each record of a streamed journal to a JournalSight.
type frameCheck struct {
	snapshotSink
	sight  JournalSight
	rest   []byte // incomplete frame
	offset int64  // journal offset of rest
}

func (f *frameCheck) begin(h snapshotHeader) error {
	if f.sight.Meta != nil {
		f.sight.Meta(h.checkpoint.machine)
	}
	floor := h.checkpoint.floor
	if f.offset = floor.bytes; f.sight.Floor != nil {
		if err := f.sight.Floor(floor.note); err != nil {
			return fmt.Errorf("journal: trim note: %w", err)
		}
	}
	return f.snapshotSink.begin(h)
}

func (f *frameCheck) put(key, value []byte) error {
	if f.sight.Row != nil {
		f.sight.Row(key, value)
	}
	return f.snapshotSink.put(key, value)
}

func (f *frameCheck) journal(p []byte) error {
	f.rest = append(f.rest, p...)
	b := f.rest
	for {
		record, n, err := nextFrame(b)
		if err != nil {
			return fmt.Errorf("journal: offset %d: %w", f.offset, err)
		}
		if n == 0 {
			break
		}
		if err := f.sight.Record(record); err != nil {
			return err
		}
		b, f.offset = b[n:], f.offset+int64(n)
	}
	f.rest = append(f.rest[:0], b...)
	return f.snapshotSink.journal(p) // last, because a file write may modify p
}

func (f *frameCheck) end() error {
	if len(f.rest) > 0 {
		return fmt.Errorf("journal: offset %d: truncated record: %w", f.offset, ErrCorrupt)
	}
	return nil
}

// CheckStream verifies one stream written by Store.Backup, without writing anything.
func CheckStream(r *bufio.Reader, sight JournalSight) (SeedInfo, error) {
	var d discardSink
	f := &frameCheck{snapshotSink: &d, sight: sight}
	err := readSnapshot(r, f)
	if err == nil {
		err = f.end()
	}
	c := d.h.checkpoint
	return SeedInfo{Shard: d.h.shard, Index: c.index, Term: c.term, Last: c.index, JournalBytes: c.journalBytes, Keys: d.keys}, err
}

var errNotWhole = fmt.Errorf("the stream lacks the beginning of the journal: %w", ErrMalformed)

type discardSink struct {
	h    snapshotHeader
	keys int
}

func (d *discardSink) begin(h snapshotHeader) error {
	if h.base.bytes > 0 {
		return errNotWhole
	}
	d.h = h
	return nil
}
func (d *discardSink) put(_, _ []byte) error { d.keys++; return nil }
func (d *discardSink) journal([]byte) error  { return nil }
