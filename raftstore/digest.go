package raftstore

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Replicas that have applied the same log must have the same state. Each replica computes a digest
// every digestEvery entries and sends it to the others. A replica whose digest differs from a
// majority of the voters stops permanently and preserves its data. If it kept running, it could
// become leader.
const (
	digestEvery = 128 // entries between digests
	digestsKept = 32  // per replica; one that lags by more than 4,096 entries is compared after it catches up
)

// Summary is an optional interface for machines that can hash their state cheaply. Summary must
// return the same value on all replicas at the same applied index. Changed hashes the modifications
// since the previous Changed or Restore call, and must match across replicas for the same index
// range. For other machines only the journal is compared.
type Summary interface {
	Summary() uint64
	Changed() uint64
}

// ErrDiverged means that this replica's state differs from the majority's. The store stops and
// cannot be reopened.
var ErrDiverged = errors.New("diverged")

type digestPoint struct{ index, digest uint64 }

// digests holds the recent digests of a shard's replicas. Only the shard's goroutine uses it.
type digests struct {
	self     uint64
	of       map[uint64]*[digestsKept]digestPoint
	agreed   uint64            // last index at which this replica matched a majority
	differ   map[uint64]uint64 // replica → index at which its digest differed from the local one
	since    uint64            // index at which the range of the next Changed call starts
	compared uint64            // number of peer digests that matched the local one
}

func newDigests(self, restored uint64) *digests {
	return &digests{self: self, since: restored, of: map[uint64]*[digestsKept]digestPoint{}, differ: map[uint64]uint64{}}
}

// note records a replica's digest.
func (d *digests) note(id uint64, p digestPoint) {
	ring := d.of[id]
	if ring == nil {
		ring = new([digestsKept]digestPoint)
		d.of[id] = ring
	}
	if at := &ring[p.index/digestEvery%digestsKept]; p.index >= at.index {
		*at = p
	}
}

func (d *digests) at(id, index uint64) (uint64, bool) {
	ring := d.of[id]
	if ring == nil {
		return 0, false
	}
	p := ring[index/digestEvery%digestsKept]
	return p.digest, p.index == index
}

// compare compares the known digests at index. wrong is true if a majority of the voters agree on a
// digest other than the local one. differ lists the voters whose digest differs from the local one.
func (d *digests) compare(index uint64, voters []uint64) (wrong bool, differ []uint64) {
	mine, ok := d.at(d.self, index)
	if !ok {
		return false, nil
	}
	votes := map[uint64]int{}
	for _, id := range voters {
		digest, ok := d.at(id, index)
		if !ok {
			continue
		}
		if votes[digest]++; digest != mine {
			differ = append(differ, id)
			d.differ[id] = max(d.differ[id], index)
		} else if d.differ[id] < index {
			delete(d.differ, id) // its state has since been replaced
		}
	}
	for digest, n := range votes {
		switch {
		case n <= len(voters)/2:
		case digest == mine:
			d.agreed = max(d.agreed, index)
		default:
			wrong = true
		}
	}
	return wrong, differ
}

// A digest is sent as a control message. Control messages start with a zero byte, which no raft message does because
// protobuf has no field 0.
//
//	0 u8, kind u8 (3), index u64, digest u64; little-endian
//
// The kind also versions the digest algorithm. Use a new kind whenever the contents of a Summary or the journal change, so
// that different versions skip the comparison instead of reporting divergence.
const (
	noteByte     = 0
	noteDigest   = 3 // kind 1 did not include Changed
	digestLength = 2 + 8 + 8
)

func isNote(msg []byte) bool { return len(msg) > 0 && msg[0] == noteByte }

func encodeDigest(p digestPoint) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{noteByte, noteDigest}, p.index)
	return binary.LittleEndian.AppendUint64(b, p.digest)
}

func decodeDigest(b []byte) (digestPoint, error) {
	if len(b) != digestLength || b[0] != noteByte || b[1] != noteDigest {
		return digestPoint{}, fmt.Errorf("unrecognized control message of %d bytes: %w", len(b), ErrMalformed)
	}
	p := digestPoint{binary.LittleEndian.Uint64(b[2:]), binary.LittleEndian.Uint64(b[10:])}
	if p.index == 0 || p.index >= maxIndex || p.index%digestEvery != 0 {
		return p, fmt.Errorf("digest at invalid index %d: %w", p.index, ErrMalformed)
	}
	return p, nil
}

// note handles a control message, that is, any message not meant for raft.
func (s *Store) note(sh *shard, from uint64, msg []byte) error {
	if len(msg) > 1 && msg[1] == noteDisk {
		flags, err := decodeDiskNote(msg)
		if err == nil {
			s.heardDisk(from, flags)
		}
		return err
	}
	if len(msg) > 1 && msg[1] == noteAhead {
		return sh.ahead(from, msg)
	}
	p, err := decodeDigest(msg)
	if err == nil {
		sh.mail.call(func() { sh.recordDigest(sh.digests, from, p) })
	}
	return err
}

// emitDigest computes, sends and checks the digest. It runs after every digestEvery-th entry.
func (s *shard) emitDigest(index uint64) error {
	sum := journalDigest(s.journal.end())
	if m, ok := s.machine.(Summary); ok {
		sum = sum*0x9e3779b97f4a7c15 ^ m.Summary()
		sum = sum*0x9e3779b97f4a7c15 ^ m.Changed()
		whole := s.digests.since+digestEvery == index
		if s.digests.since = index; !whole {
			return nil // restored mid-range, so Changed covers fewer entries than on other replicas
		}
	}
	p := digestPoint{index, sum}
	s.digests.note(s.env.cfg.RaftID, p)
	msg := encodeDigest(p)
	conf := s.replica.confState
	for _, ids := range [][]uint64{conf.GetVoters(), conf.GetLearners()} {
		for _, id := range ids {
			if id != s.env.cfg.RaftID {
				s.env.cfg.Transport.Send(id, s.id, msg)
			}
		}
	}
	return s.compareDigests(s.digests, index)
}

func journalDigest(size int64, crc uint32) uint64 { return uint64(crc) | uint64(size)<<32 }

// compareIdleDigest compares journal digests whenever a new status is published. Raft cannot distinguish two
// histories that forked within one term, which happens when stale copies of data directories elect
// a leader. Comparing at idle positions detects this without waiting for the next periodic digest.
func (s *shard) compareIdleDigest(at appliedPosition) {
	if _, known := s.idleDigests.at(s.env.cfg.RaftID, at.index); !known {
		s.recordDigest(s.idleDigests, s.env.cfg.RaftID, digestPoint{at.index, at.journal})
	}
}

// recordDigest records a replica's digest and stops the store if the local replica has diverged.
func (s *shard) recordDigest(d *digests, from uint64, p digestPoint) {
	d.note(from, p)
	if mine, ok := d.at(s.env.cfg.RaftID, p.index); ok && mine == p.digest && from != s.env.cfg.RaftID {
		d.compared++
	}
	if err := s.compareDigests(d, p.index); err != nil {
		s.env.fatal(fmt.Errorf("shard %d: %w", s.id, err))
	}
}

func (s *shard) compareDigests(d *digests, index uint64) error {
	wrong, differ := d.compare(index, s.replica.confState.GetVoters())
	if len(differ) == 0 {
		return nil
	}
	s.env.log.Error("raftstore: replicas differ", "layer", "L5", "shard", s.id, "index", index, "peers", fmt.Sprintf("%x", differ), "minority", wrong)
	if !wrong {
		return nil
	}
	err := fmt.Errorf("this replica's state differs from the majority at index %d: %w", index, ErrDiverged)
	return errors.Join(err, writeEvidence(s.env.fs, s.env.cfg, s.evidence(d, index)))
}

// divergenceReport is the report that a diverged replica writes to its directory for operators. Its
// presence prevents the store from opening.
type divergenceReport struct {
	Layer           string            `json:"layer"`
	What            string            `json:"what"`
	Hint            string            `json:"hint"`
	Time            time.Time         `json:"time"`
	Shard           uint32            `json:"shard"`
	RaftID          string            `json:"raft_id"`
	Index           uint64            `json:"index"`        // where the digests differ
	AgreedIndex     uint64            `json:"agreed_index"` // last index at which they matched; 0 if none since startup
	Digests         map[string]string `json:"digests"`      // raft ID → digest, at Index
	JournalBytes    int64             `json:"journal_bytes"`
	JournalCRC32C   uint32            `json:"journal_crc32c"`
	CheckpointIndex uint64            `json:"checkpoint_index"`
	FirstLogIndex   uint64            `json:"first_log_index"`
	LastLogIndex    uint64            `json:"last_log_index"`
}

const divergenceFile = "diverged.json"

func (s *shard) evidence(d *digests, index uint64) divergenceReport {
	size, crc := s.journal.end()
	e := divergenceReport{
		Layer: "L5", What: fmt.Sprintf("shard %d: this replica's state differs from the majority after log entry %d", s.id, index),
		Hint: keepHint,
		Time: s.env.cfg.Now().UTC(), Shard: s.id, RaftID: fmt.Sprintf("%016x", s.env.cfg.RaftID), Index: index, AgreedIndex: d.agreed,
		Digests: map[string]string{}, JournalBytes: size, JournalCRC32C: crc,
		CheckpointIndex: s.log.checkpoint.index, FirstLogIndex: s.log.truncated + 1, LastLogIndex: s.log.last,
	}
	for id := range d.of {
		if digest, ok := d.at(id, index); ok {
			e.Digests[fmt.Sprintf("%016x", id)] = fmt.Sprintf("%016x", digest)
		}
	}
	return e
}

func writeEvidence(fs vfs.FS, cfg *Config, e divergenceReport) error {
	b, err := json.MarshalIndent(e, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(fs, cfg.Dir, divergenceFile, append(b, '\n'))
}

// rejectDiverged returns ErrDiverged if dir contains a divergence report.
func rejectDiverged(fs vfs.FS, dir string) error {
	b, err := readFile(fs, fs.PathJoin(dir, divergenceFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var e divergenceReport
	if err := json.Unmarshal(b, &e); err != nil {
		return fmt.Errorf("cannot read %s (%v): %w", divergenceFile, err, ErrDiverged)
	}
	return fmt.Errorf("%s, see %s; %s: %w", e.What, divergenceFile, e.Hint, ErrDiverged)
}

// differing returns the replicas whose state was seen to differ from the local one.
func differing(all ...*digests) (ids []uint64) {
	for _, d := range all {
		ids = slices.AppendSeq(ids, maps.Keys(d.differ))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
