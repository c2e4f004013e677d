package proof

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
)

// Kind classifies a verification failure.
type Kind string

// The kinds of failure.
const (
	Altered   Kind = "altered"
	Missing   Kind = "missing"
	Reordered Kind = "reordered"
	Truncated Kind = "truncated"
	Foreign   Kind = "foreign"
)

// Fault is the first verification failure in an export.
type Fault struct {
	Kind   Kind
	Line   int // 1 is the header
	Shard  uint32
	Seq    uint64 // 0: the fault is not in a record
	Reason string
}

func (f *Fault) Error() string {
	if f.Seq == 0 {
		return fmt.Sprintf("%s: line %d: %s", f.Kind, f.Line, f.Reason)
	}
	return fmt.Sprintf("%s: shard %d record %d (line %d): %s", f.Kind, f.Shard, f.Seq, f.Line, f.Reason)
}

// Report summarizes a verified export or archive.
type Report struct {
	Cluster string
	Records uint64
	Shards  []Section
	// CRLF reports whether the file's line endings were converted to CR LF. Records never contain a
	// raw carriage return, so the conversion is harmless.
	CRLF bool
	// Withheld counts the records of which a fleet export has only the leaf hash.
	Withheld uint64
}

// Verify reads an export and checks every byte against a checkpoint. The caller must first verify
// the checkpoint's signatures with [Open]. Verify buffers only one line at a time. The error is a
// *Fault or a read error.
func Verify(r io.Reader, c *Checkpoint) (Report, error) { return VerifyFleet(r, c, "") }

// VerifyFleet is like [Verify] for the export of one fleet. It proves that the records in the export
// are in the signed log, but not that the withheld records belong to other fleets. The empty name
// requires a complete export.
func VerifyFleet(r io.Reader, c *Checkpoint, fleet string) (Report, error) {
	v := verifier{in: bufio.NewReaderSize(r, 64<<10), c: c, fleet: fleet}
	err := v.run()
	return v.report, err
}

type verifier struct {
	in     *bufio.Reader
	c      *Checkpoint
	fleet  string // if set, records may be withheld
	report Report
	lineNo int
	long   []byte
	header Header
	at     int // the section being read
	lines  Lines
	due    bool // a milestone comes next
	last   uint64
	buf    []byte
	body   []byte

	// visit, if set, is called at the start of each section and after each record.
	visit func(*Section) error
	leaf  tlog.Hash // of the last record
}

func (v *verifier) fault(kind Kind, seq uint64, format string, args ...any) error {
	f := &Fault{Kind: kind, Line: v.lineNo, Seq: seq, Reason: fmt.Sprintf(format, args...)}
	if v.at < len(v.header.Shards) {
		f.Shard = v.header.Shards[v.at].Shard
	}
	return f
}

func (v *verifier) run() error {
	if err := v.readHeader(); err != nil {
		return err
	}
	for v.at < len(v.header.Shards) {
		s := &v.header.Shards[v.at]
		if err := v.section(s); err != nil {
			return err
		}
		head, _ := v.c.Head(s.Shard)
		if v.lines.Tree.Root() != head.Root {
			return v.fault(Altered, v.last+1, "records %d to %d do not match the checkpoint's root; if earlier milestones were also forged, the altered record may be earlier", v.last+1, s.Size)
		}
		v.at++
	}
	return v.end()
}

// section verifies the lines of one shard.
func (v *verifier) section(s *Section) error {
	v.lines.Shard = s.Shard
	v.lines.Tree, _ = s.tree()
	v.last, v.due = s.First-1, false
	for {
		if v.visit != nil && !v.due {
			if err := v.visit(s); err != nil {
				return err
			}
		}
		if v.lines.Tree.Size == s.Size && !v.due {
			return nil
		}
		if err := v.step(s); err != nil {
			return err
		}
	}
}

// end rejects any data after the last section.
func (v *verifier) end() error {
	b, err := v.next()
	if err == nil {
		if _, rec := v.decode(b); rec != nil {
			return v.fault(Altered, 0, "record %d of shard %d is beyond the end that the checkpoint signs", rec.Seq, rec.Shard)
		}
		return v.fault(Altered, 0, "unexpected data after the last record")
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// next returns the next line with its line feed, or io.EOF.
func (v *verifier) next() ([]byte, error) {
	v.lineNo++
	b, err := v.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		v.long = append(v.long[:0], b...)
		for errors.Is(err, bufio.ErrBufferFull) {
			if len(v.long) > MaxFormat4LineBytes {
				return nil, v.fault(Altered, v.expected(), "the line exceeds %d bytes", MaxFormat4LineBytes)
			}
			b, err = v.in.ReadSlice('\n')
			v.long = append(v.long, b...)
		}
		b = v.long
	}
	if errors.Is(err, io.EOF) && len(b) > 0 {
		return nil, v.fault(Truncated, v.expected(), "the last line is truncated, or its line feed was altered")
	}
	if err != nil {
		return b, err
	}
	line, crlf := bytes.CutSuffix(b, []byte("\r\n"))
	if v.lineNo == 1 {
		v.report.CRLF = crlf
	}
	switch {
	case crlf != v.report.CRLF:
		return nil, v.fault(Altered, v.expected(), "the file mixes LF and CR LF line endings")
	case crlf:
		b = append(line, '\n') // overwrites the carriage return
	}
	return b, nil
}

func (v *verifier) expected() uint64 {
	if v.at >= len(v.header.Shards) {
		return 0
	}
	return v.lines.Tree.Size + 1
}

func (v *verifier) readHeader() error {
	b, err := v.next()
	if errors.Is(err, io.EOF) {
		return v.fault(Truncated, 0, "the file is empty")
	}
	if err != nil {
		return err
	}
	h := Header{}
	if json.Unmarshal(b, &h) != nil || h.Format != ExportFormat || h.Version != exportVersion || !bytes.Equal(h.Append(nil), b) {
		return v.fault(Altered, 0, "the first line is not a version %d audit export header", exportVersion)
	}
	switch {
	case h.Fleet != v.fleet && v.fleet == "":
		return v.fault(Missing, 0, "the export has only the records of fleet %.80q; name that fleet to verify it", h.Fleet)
	case h.Fleet != v.fleet:
		return v.fault(Foreign, 0, "the file is not an export of fleet %.80q", v.fleet)
	}
	v.report.Cluster = h.ClusterID
	if h.ClusterID != hex.EncodeToString(v.c.Cluster[:]) {
		return v.fault(Foreign, 0, "the export is from cluster %s, but the checkpoint is from cluster %x", h.ClusterID, v.c.Cluster)
	}
	if len(h.Shards) != len(v.c.Shards) {
		return v.fault(Altered, 0, "the header has %d shards, but the checkpoint has %d", len(h.Shards), len(v.c.Shards))
	}
	for i := range h.Shards {
		s, head := &h.Shards[i], v.c.Shards[i]
		_, ok := s.tree()
		switch {
		case s.Shard != head.Shard || !ok:
			return v.fault(Altered, 0, "the header is invalid for shard %d", s.Shard)
		case s.Size < head.Size:
			return v.fault(Truncated, 0, "shard %d ends at record %d, but the checkpoint signs %d; the checkpoint is newer than the export, or records were removed", s.Shard, s.Size, head.Size)
		case s.Size > head.Size:
			return v.fault(Altered, 0, "shard %d ends at record %d, but the checkpoint signs only %d; use the export's own checkpoint", s.Shard, s.Size, head.Size)
		}
	}
	v.header, v.report.Shards = h, h.Shards
	return nil
}

// step verifies the next line of a section.
func (v *verifier) step(s *Section) error {
	b, err := v.next()
	if errors.Is(err, io.EOF) {
		return v.fault(Truncated, v.expected(), "the file ends before this record; the checkpoint signs %d records", s.Size)
	}
	if err != nil {
		return err
	}
	if v.due {
		v.buf = AppendMilestone(v.buf[:0], s.Shard, &v.lines.Tree)
		if !bytes.Equal(v.buf, b) {
			return v.fault(Altered, v.last+1, "records %d to %d do not match the milestone root that follows them", v.last+1, v.lines.Tree.Size)
		}
		v.due, v.last = false, v.lines.Tree.Size
		return nil
	}
	if leaf, ok := Withheld(b); ok && v.fleet != "" {
		v.report.Withheld++
		v.appendLeaf(leaf)
		return nil
	}
	body, rec := v.decode(b)
	if rec == nil && bytes.HasPrefix(b, []byte(`{"root":"`)) {
		return v.fault(Missing, v.expected(), "found a milestone root instead of this record")
	}
	if rec == nil {
		return v.fault(Altered, v.expected(), "the line is not a valid record, or its fields do not match its canonical bytes")
	}
	if rec.Shard != s.Shard || rec.Seq != v.expected() {
		return v.misplaced(s, rec)
	}
	v.report.Records++
	v.appendLeaf(Leaf(body))
	return nil
}

func (v *verifier) appendLeaf(leaf tlog.Hash) {
	v.leaf = leaf
	v.lines.Tree.Append(leaf)
	v.due = v.lines.Tree.Size%MilestoneEvery == 0
}

const lineStart = `{"bytes":"`

// decode parses a record's line. It returns nil unless the line is exactly what its canonical bytes
// produce.
func (v *verifier) decode(b []byte) ([]byte, *ledger.Record) {
	if !bytes.HasPrefix(b, []byte(lineStart)) {
		return nil, nil
	}
	end := bytes.IndexByte(b[len(lineStart):], '"')
	if end < 0 {
		return nil, nil
	}
	var err error
	if v.body, err = base64.StdEncoding.AppendDecode(v.body[:0], b[len(lineStart):len(lineStart)+end]); err != nil {
		return nil, nil
	}
	rec, err := ledger.DecodeRecord(v.body)
	if err != nil {
		return nil, nil
	}
	if v.buf = AppendLine(v.buf[:0], v.body, rec); !bytes.Equal(v.buf, b) {
		return nil, nil
	}
	return v.body, rec
}

// misplaced classifies an unexpected record. It searches the rest of the file to determine whether
// the expected record is reordered or missing.
func (v *verifier) misplaced(s *Section, rec *ledger.Record) error {
	shard, seq := rec.Shard, rec.Seq
	known := false
	for i := range v.header.Shards {
		known = known || v.header.Shards[i].Shard == shard && seq <= v.header.Shards[i].Size
	}
	want := v.expected()
	here := v.fault(Foreign, want, "found record %d of shard %d instead", seq, shard).(*Fault)
	switch {
	case !known:
		return here
	case shard < s.Shard || shard == s.Shard && seq < want:
		here.Kind = Reordered
		return here
	}
	here.Kind = Missing
	for {
		b, err := v.next()
		if err != nil {
			return here
		}
		if _, x := v.decode(b); x != nil && x.Shard == s.Shard && x.Seq == want {
			here.Kind = Reordered
			here.Reason += fmt.Sprintf("; the expected record is on line %d", v.lineNo)
			return here
		}
	}
}

// unescapeHTML reverts the escapes that encoding/json adds to the line in a proof.
var unescapeHTML = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&", `\u2028`, "\u2028", `\u2029`, "\u2029")

// VerifyRecord verifies a record proof with the given keys; see [Open] for keys and need. If signed
// is not nil, it replaces the checkpoint embedded in the proof.
func VerifyRecord(b, signed []byte, keys []string, need int) (*ledger.Record, Signed, error) {
	var p RecordProof
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return nil, Signed{}, fmt.Errorf("not a version %d record proof: %w", exportVersion, err)
	}
	if p.Format != RecordFormat || p.Version != exportVersion {
		return nil, Signed{}, fmt.Errorf("not a version %d record proof: it has format %.80q and version %d", exportVersion, p.Format, p.Version)
	}
	if signed == nil {
		signed = []byte(p.Checkpoint)
	}
	c, err := Open(signed, keys, need)
	if err != nil {
		return nil, c, err
	}
	var v verifier
	body, rec := v.decode([]byte(unescapeHTML.Replace(string(p.Record)) + "\n"))
	if rec == nil {
		return nil, c, &Fault{Kind: Altered, Reason: "the record's fields do not match its canonical bytes"}
	}
	head, ok := c.Head(rec.Shard)
	path, err := parsePath(p.Path)
	if !ok || rec.Shard != p.Shard || head.Size != p.Size || rec.Seq == 0 || rec.Seq > head.Size {
		return nil, c, &Fault{Kind: Foreign, Shard: rec.Shard, Seq: rec.Seq, Reason: "the proof does not match the shard's head in the checkpoint"}
	}
	if err == nil {
		err = tlog.CheckRecord(path, int64(head.Size), head.Root, int64(rec.Seq-1), Leaf(body))
	}
	if err != nil {
		return nil, c, &Fault{Kind: Altered, Shard: rec.Shard, Seq: rec.Seq, Reason: "the record and its proof do not match the checkpoint's root"}
	}
	return rec, c, nil
}
