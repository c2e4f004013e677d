package report

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// scan reads an export.
type scan struct {
	c       *Config
	in      *bufio.Reader
	cp      *proof.Checkpoint
	scope   *scope
	history history
	tasks   bloomFilter
	fleets  map[string]bool // the reader's fleets that the log names
	files   []*os.File
	hides   func(*ledger.Record) bool // see Issuer

	partial       bool  // the export withholds the records of other fleets
	gapsListed    bool  // a fleet may have a period without a pack whose actions are listed
	archivedUntil int64 // time of the latest record that may follow an archived one
	lost          []lostPeriod
	previous      struct { // the record before the current one
		shard  uint32
		millis int64
	}

	sorter  sorter
	records uint64
	trees   map[uint32]*tree
	body    []byte
	long    []byte
}

// tree stores the hashes of a shard's records in a file, for building proofs.
type tree struct {
	proof.Tree
	file  *os.File // nil if no proofs are requested
	out   *bufio.Writer
	base  int64 // tlog storage index of the file's first hash
	peaks map[int64]tlog.Hash
}

// controlShard is the shard that records the changes of rules.
const controlShard = 0

func newScan(c *Config, by *Issuer, export io.Reader, cp *proof.Checkpoint, dir string) *scan {
	from, to := c.From.UnixMilli(), c.To.UnixMilli()
	s := &scan{c: c, in: bufio.NewReaderSize(export, 1<<20), cp: cp, scope: newScope(c), sorter: sorter{dir: dir, from: from, to: to},
		fleets: map[string]bool{by.Fleet: true}, archivedUntil: math.MinInt64, hides: by.Hides}
	s.history = history{c: c, scope: s.scope, sees: by.Sees, from: from, to: min(to, cp.TimeMillis),
		current: map[source]string{}, gates: map[string]string{}, fleets: map[string]*fleetHistory{}}
	return s
}

// tempFile creates a file that close closes.
func (s *scan) tempFile(name string) (*spool, error) {
	f, err := os.Create(filepath.Join(s.sorter.dir, name))
	if err != nil {
		return nil, err
	}
	s.files = append(s.files, f)
	return &spool{bufio.NewWriterSize(f, 256<<10), f}, nil
}

func (s *scan) close() {
	for _, f := range s.files {
		f.Close()
	}
	s.sorter.close()
}

// ErrExport means that an export does not match its checkpoint.
var ErrExport = errors.New("the export does not match its checkpoint")

func (s *scan) run() error {
	line, err := s.line()
	if err != nil {
		return err
	}
	var h proof.Header
	if json.Unmarshal(line, &h) != nil || h.Format != proof.ExportFormat || len(h.Shards) != len(s.cp.Shards) {
		return fmt.Errorf("%w: the header is invalid or belongs to another export", ErrExport)
	}
	if s.partial = h.Fleet != ""; s.partial {
		if s.c.Fleet != "" && s.c.Fleet != h.Fleet {
			return fmt.Errorf("the export has only the records of fleet %s, not those of fleet %s", h.Fleet, s.c.Fleet)
		}
		s.c.Fleet = h.Fleet
	}
	s.trees = map[uint32]*tree{}
	finished := false
	for i, x := range h.Shards {
		if x.Shard != s.cp.Shards[i].Shard {
			return fmt.Errorf("%w: the shards differ", ErrExport)
		}
		if x.Shard == controlShard {
			s.history.incomplete = s.partial || x.First > 1
		} else if !finished {
			s.history.finish()
			s.gapsListed, finished = s.history.listsGaps(), true
		}
		if err := s.section(&x); err != nil {
			return err
		}
	}
	return nil
}

// line returns the next line without its line ending.
func (s *scan) line() ([]byte, error) {
	b, err := s.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		s.long = s.long[:0]
		for errors.Is(err, bufio.ErrBufferFull) && len(s.long) <= proof.MaxFormat4LineBytes {
			s.long = append(s.long, b...)
			b, err = s.in.ReadSlice('\n')
		}
		b = append(s.long, b...)
	}
	if errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w: the export is truncated", ErrExport)
	}
	return bytes.TrimRight(b, "\r\n"), err
}

// section reads the records of a shard.
func (s *scan) section(x *proof.Section) error {
	head, ok := s.cp.Head(x.Shard)
	t := &tree{Tree: proof.Tree{Size: x.First - 1}, base: tlog.StoredHashCount(int64(x.First - 1)), peaks: map[int64]tlog.Hash{}}
	if !ok || head.Size != x.Size || x.First == 0 || t.Size > x.Size || !t.begin(x.Frontier) {
		return fmt.Errorf("%w: shard %d", ErrExport, x.Shard)
	}
	s.trees[x.Shard] = t
	if s.c.Proofs > 0 {
		f, err := s.tempFile(fmt.Sprintf("hashes-%d", x.Shard))
		if err != nil {
			return err
		}
		t.file, t.out = f.file, f.Writer
	}
	s.tasks.clear()
	if x.First > 1 && t.Size == x.Size { // every record is archived
		s.archivedUntil = s.cp.TimeMillis
	}
	hasher, made := proof.NewHasher(), []byte(nil)
	for t.Size < x.Size {
		line, err := s.line()
		if err != nil {
			return err
		}
		if rest, is := bytes.CutPrefix(line, []byte(`{"bytes":"`)); is {
			end := max(bytes.IndexByte(rest, '"'), 0)
			if s.body, err = base64.StdEncoding.AppendDecode(s.body[:0], rest[:end]); err != nil {
				return fmt.Errorf("%w: shard %d, record %d", ErrExport, x.Shard, t.Size+1)
			}
			made = t.AppendRecord(made[:0], s.body, hasher)
		} else if leaf, is := proof.Withheld(line); is && s.partial {
			made, s.body = t.AppendLeaf(made[:0], leaf, hasher), s.body[:0]
		} else {
			continue // an intermediate root, not a record
		}
		if t.out != nil {
			if _, err := t.out.Write(made); err != nil {
				return err
			}
		}
		s.records++
		if x.First > 1 && t.Size == x.First && len(s.body) >= headBytes {
			s.archivedUntil = max(s.archivedUntil, int64(binary.BigEndian.Uint64(s.body[atTime:])))
		}
		if err := s.take(x.Shard); err != nil {
			return err
		}
	}
	if t.Root() != head.Root {
		return fmt.Errorf("%w: a record of shard %d was altered", ErrExport, x.Shard)
	}
	if t.out != nil {
		return t.out.Flush()
	}
	return nil
}

// begin initializes the tree from the frontier, the subtree hashes that cover the archived records. It
// reports whether the frontier is valid.
func (t *tree) begin(frontier []string) bool {
	at := uint64(0)
	for level := 63; level >= 0; level-- {
		if t.Size&(1<<level) == 0 {
			continue
		}
		if len(t.Peaks) == len(frontier) {
			return false
		}
		h, err := hashOf(frontier[len(t.Peaks)])
		if err != nil {
			return false
		}
		t.Peaks = append(t.Peaks, h)
		t.peaks[tlog.StoredHashIndex(level, int64(at>>level))] = h
		at += 1 << level
	}
	return len(t.Peaks) == len(frontier)
}

// Offsets of the record header fields used to filter without decoding (see ledger/shard/audit_record.go).
const (
	atTime, atTask, atFrom, atTo = 21, 29, 46, 47
	headBytes                    = 49
)

var asked = []byte(ledger.VerbCompliance)

// take keeps the current record if it belongs to an action that the report may cover. It skips most other
// records without decoding them.
func (s *scan) take(shard uint32) error {
	b := s.body
	if len(b) < headBytes {
		return nil
	}
	id, at := ledger.TaskID(b[atTask:atTask+16]), int64(binary.BigEndian.Uint64(b[atTime:]))
	if id.IsZero() && s.c.version >= 3 {
		s.noteLoss(b)
	}
	s.previous.shard, s.previous.millis = shard, at
	known := !id.IsZero() && s.tasks.has(id)
	first := b[atFrom] == 0 && (b[atTo] != 0 || bytes.Contains(b, asked)) // it creates a task or records a decision
	during := at >= s.sorter.from && at < s.sorter.to
	switch {
	case shard == controlShard:
	case id.IsZero(), !known && !(first && s.requested(id)) && !(during && s.gapsListed):
		return nil
	}
	r, err := ledger.DecodeRecord(b)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrExport, err)
	}
	if s.hides != nil && s.hides(r) {
		return nil
	}
	if s.history.sees == nil || s.history.sees(r.Fleet) {
		s.fleets[r.Fleet] = true
	}
	if shard == controlShard {
		s.history.add(r)
		return nil
	}
	if r.Pack == compliance.Ranking || !belongsInRow(r) || !s.history.visible(r.Fleet) { // a ranking records the choice of agent, not a rule decision
		return nil
	}
	if f := s.history.of(r.Fleet); !f.listed && len(f.gaps) > 0 && creates(r) && s.requested(id) {
		f.gaps[0].Actions++
	}
	if creates(r) {
		s.history.of(r.Fleet).noteCreation(r.TimeMillis)
	}
	if !known && !s.selects(r) {
		return nil
	}
	s.tasks.add(id)
	return s.sorter.add(id, b)
}

// requested reports whether a task was requested in the period.
func (s *scan) requested(id ledger.TaskID) bool {
	return id.Millis() >= s.sorter.from && id.Millis() < s.sorter.to
}

// selects reports whether a record shows that its action is in scope, or may fall into a period without a pack.
func (s *scan) selects(r *ledger.Record) bool {
	f, requested := s.history.of(r.Fleet), s.requested(r.Task)
	if requested && (s.scope.has(r) || r.From == 0 && s.history.removedPack(r) != "") {
		return true
	}
	if !f.listed || len(f.gaps) == 0 {
		return false
	}
	return f.ran(r, true) != nil || requested && r.From == 0 && r.TimeMillis <= f.gaps[len(f.gaps)-1].To.UnixMilli()
}

// actionInScope reports whether an action was requested in the period and belongs to the regulation.
func (s *scan) actionInScope(a *action) bool {
	return s.requested(a.id) && slices.ContainsFunc(a.records, s.scope.has)
}

// title returns the name of the regulation, or an error if the log has no such regulation or fleet.
func (s *scan) title() (string, error) {
	delete(s.fleets, "")
	delete(s.fleets, control.EveryFleet)
	if fleet := s.c.Fleet; fleet != "" && fleet != api.DefaultFleet && !s.partial && !s.fleets[fleet] {
		return "", &ScopeError{"fleet", fleet, slices.Sorted(maps.Keys(s.fleets))}
	}
	title, err := s.scope.title()
	if mandated := s.history.mandated(); err != nil && mandated != "" {
		return mandated, nil
	}
	return title, err
}

// bloomFilter is a Bloom filter of one shard's selected tasks. A false positive only adds records that get no row.
type bloomFilter struct{ bits []uint64 }

const filterBits = 1 << 27 // 16 MiB; 1 false positive in 4,000 with a million tasks

func (f *bloomFilter) clear() {
	if f.bits == nil {
		f.bits = make([]uint64, filterBits/64)
		return
	}
	clear(f.bits)
}

func bloomBits(id ledger.TaskID) (a, b uint64) {
	x := binary.BigEndian.Uint64(id[8:]) ^ binary.BigEndian.Uint64(id[:])*0x9e3779b97f4a7c15
	x = (x ^ x>>31) * 0xbf58476d1ce4e5b9
	x ^= x >> 29
	return x % filterBits, (x >> 32) % filterBits
}

func (f *bloomFilter) has(id ledger.TaskID) bool {
	a, b := bloomBits(id)
	return f.bits[a/64]&(1<<(a%64)) != 0 && f.bits[b/64]&(1<<(b%64)) != 0
}

func (f *bloomFilter) add(id ledger.TaskID) {
	a, b := bloomBits(id)
	f.bits[a/64] |= 1 << (a % 64)
	f.bits[b/64] |= 1 << (b % 64)
}
