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
	"os"
	"slices"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// scan reads an export.
type scan struct {
	c       *Config
	in      *bufio.Reader
	cp      *proof.Checkpoint
	packs   []string // packs that match the regulation
	scope   bloomFilter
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

func (s *scan) close() {
	for _, t := range s.trees {
		if t.file != nil {
			t.file.Close()
		}
	}
	s.sorter.close()
}

// ErrExport means that an export does not match its checkpoint.
var ErrExport = errors.New("the export does not match its checkpoint")

func (s *scan) run(dir string) error {
	line, err := s.line()
	if err != nil {
		return err
	}
	var h proof.Header
	if json.Unmarshal(line, &h) != nil || h.Format != proof.ExportFormat || len(h.Shards) != len(s.cp.Shards) {
		return fmt.Errorf("%w: the header is invalid or belongs to another export", ErrExport)
	}
	if s.c.partial = h.Fleet != ""; s.c.partial {
		if s.c.Fleet != "" && s.c.Fleet != h.Fleet {
			return fmt.Errorf("the export has only the records of fleet %s, not those of fleet %s", h.Fleet, s.c.Fleet)
		}
		s.c.Fleet = h.Fleet
	}
	s.trees = map[uint32]*tree{}
	for _, x := range h.Shards {
		if err := s.section(dir, &x); err != nil {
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
		for errors.Is(err, bufio.ErrBufferFull) && len(s.long) <= proof.MaxLineBytes {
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
func (s *scan) section(dir string, x *proof.Section) error {
	head, ok := s.cp.Head(x.Shard)
	t := &tree{Tree: proof.Tree{Size: x.First - 1}, base: tlog.StoredHashCount(int64(x.First - 1)), peaks: map[int64]tlog.Hash{}}
	if !ok || head.Size != x.Size || x.First == 0 || t.Size > x.Size || !t.begin(x.Frontier) {
		return fmt.Errorf("%w: shard %d", ErrExport, x.Shard)
	}
	s.trees[x.Shard] = t
	if s.c.Proofs > 0 {
		f, err := os.Create(fmt.Sprintf("%s/hashes-%d", dir, x.Shard))
		if err != nil {
			return err
		}
		t.file, t.out = f, bufio.NewWriterSize(f, 1<<20)
	}
	s.scope.clear()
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
		} else if leaf, is := proof.Withheld(line); is && s.c.partial {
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
		if err := s.take(); err != nil {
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

// Offsets of the record header fields used to filter without decoding (see ledger/record.go).
const (
	atTime, atTask, atFrom, atTo = 21, 29, 46, 47
	headBytes                    = 49
)

var asked = []byte(ledger.VerbCompliance)

// take keeps the current record if it belongs to an action that the report covers. It skips most other
// records without decoding them.
func (s *scan) take() error {
	b := s.body
	if len(b) < headBytes {
		return nil
	}
	id := ledger.TaskID(b[atTask : atTask+16])
	if id.IsZero() {
		return nil
	}
	known := s.scope.has(id)
	if !known {
		at := int64(binary.BigEndian.Uint64(b[atTime:]))
		if at < s.sorter.from || at >= s.sorter.to || b[atFrom] != 0 || b[atTo] == 0 && !bytes.Contains(b, asked) {
			return nil
		}
	}
	r, err := ledger.DecodeRecord(b)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrExport, err)
	}
	if r.Pack == compliance.Ranking { // records the choice of agent, not a rule decision
		return nil
	}
	if !known {
		if !s.inScope(r) {
			return nil
		}
		s.scope.add(id)
	}
	if !belongsInRow(r) {
		return nil
	}
	return s.sorter.add(id, b)
}

// inScope reports whether r shows that its action belongs in the report.
func (s *scan) inScope(r *ledger.Record) bool {
	if s.c.Fleet != "" && r.Fleet != s.c.Fleet {
		return false
	}
	for name := range strings.SplitSeq(r.Pack, ",") {
		if name != "" && (compliance.Covers(name, s.c.Regulation) || slices.Contains(s.packs, name)) {
			return true
		}
	}
	return slices.ContainsFunc(r.Regulations, func(ref string) bool { return compliance.Covers(ref, s.c.Regulation) })
}

// bloomFilter is a Bloom filter of one shard's in-scope tasks. The sorter discards false positives.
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
