package proof

import (
	"bytes"
	"encoding/hex"
	"encoding/json"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
)

// ExportFormat is the format name in an export's header.
const (
	ExportFormat  = "quorate-audit-export"
	exportVersion = 1
	// MilestoneEvery is the number of records between intermediate roots in an export. It bounds
	// how precisely an alteration can be located.
	MilestoneEvery = 256
	// MaxLineBytes limits a line of an export. A line holds the canonical bytes in base64 and the
	// decoded fields, where JSON escaping can expand a byte to six.
	MaxLineBytes = 8 * (ledger.MaxRecordBytes + 4<<10)
	// MaxFormat4LineBytes replaces MaxLineBytes since ledger format 4.
	MaxFormat4LineBytes = 8 * (ledger.MaxFormat4RecordBytes + 4<<10)
)

// Section describes one shard in an export, which holds its records First to Size. Earlier records
// are archived, and Frontier holds their subtree roots.
type Section struct {
	Shard    uint32   `json:"shard"`
	First    uint64   `json:"first"`
	Size     uint64   `json:"size"`
	Frontier []string `json:"frontier"`
}

// Header is an export's first line.
type Header struct {
	Format    string    `json:"format"`
	Version   int       `json:"version"`
	ClusterID string    `json:"cluster_id"`
	Shards    []Section `json:"shards"`
	// Fleet is set in a fleet export, which has only the leaf hashes of all other records.
	Fleet string `json:"fleet_id,omitempty"`
}

// NewHeader returns the header for an export of the records that c covers. For each shard that does
// not start at record 1, before holds the tree of the archived records.
func NewHeader(c *Checkpoint, before map[uint32]Tree) Header {
	h := Header{Format: ExportFormat, Version: exportVersion, ClusterID: hex.EncodeToString(c.Cluster[:]), Shards: []Section{}}
	for _, s := range c.Shards {
		x := Section{Shard: s.Shard, First: 1, Size: s.Size, Frontier: []string{}}
		if t, ok := before[s.Shard]; ok {
			x.First = t.Size + 1
			for _, p := range t.Peaks {
				x.Frontier = append(x.Frontier, hex.EncodeToString(p[:]))
			}
		}
		h.Shards = append(h.Shards, x)
	}
	return h
}

// Append appends the header line to dst.
func (h *Header) Append(dst []byte) []byte {
	b, err := json.Marshal(h)
	if err != nil {
		panic("proof: header: " + err.Error()) // plain fields always marshal
	}
	return append(append(dst, b...), '\n')
}

// tree returns the tree of the records that precede the section, and whether it is valid.
func (s *Section) tree() (Tree, bool) {
	t := Tree{Size: s.First - 1}
	for _, p := range s.Frontier {
		h, err := parseHash(p)
		if err != nil {
			return t, false
		}
		t.Peaks = append(t.Peaks, h)
	}
	return t, s.First >= 1 && t.Size <= s.Size && t.valid()
}

// AppendMilestone appends a line with the current root of t. An export has one after every
// MilestoneEvery records of a shard.
func AppendMilestone(dst []byte, shard uint32, t *Tree) []byte {
	l := line{append(dst, `{"root":"`...)}
	h := t.Root()
	l.b = append(hex.AppendEncode(l.b, h[:]), '"')
	l.uint("shard", uint64(shard), true)
	l.uint("size", t.Size, true)
	return append(l.b, '}', '\n')
}

// Lines encodes a shard's records and milestones as export lines.
type Lines struct {
	Shard uint32
	Tree  Tree // covers all records so far, including archived ones
}

// Append appends a record's line, followed by a milestone if one is due.
func (x *Lines) Append(dst, body []byte, r *ledger.Record) []byte {
	return x.appendLeaf(AppendLine(dst, body, r), Leaf(body))
}

const withheldStart = `{"withheld":"`

// Withhold is like [Lines.Append], but the line has only the record's leaf hash.
func (x *Lines) Withhold(dst, body []byte) []byte {
	leaf := Leaf(body)
	return x.appendLeaf(append(hex.AppendEncode(append(dst, withheldStart...), leaf[:]), "\"}\n"...), leaf)
}

// Withheld returns the leaf hash in a line that [Lines.Withhold] wrote, and false for any other line.
func Withheld(line []byte) (tlog.Hash, bool) {
	rest, starts := bytes.CutPrefix(bytes.TrimSuffix(line, []byte("\n")), []byte(withheldStart))
	digits, ends := bytes.CutSuffix(rest, []byte(`"}`))
	if !starts || !ends {
		return tlog.Hash{}, false
	}
	leaf, err := parseHash(string(digits))
	return leaf, err == nil
}

func (x *Lines) appendLeaf(dst []byte, leaf tlog.Hash) []byte {
	x.Tree.Append(leaf)
	if x.Tree.Size%MilestoneEvery == 0 {
		dst = AppendMilestone(dst, x.Shard, &x.Tree)
	}
	return dst
}

// RecordFormat and ConsistencyFormat are the format names of the two kinds of proof.
const (
	RecordFormat      = "quorate-audit-proof"
	ConsistencyFormat = "quorate-audit-consistency"
)

// RecordProof proves that a record is in the log that a checkpoint signs. Path is the audit path
// (RFC 6962, section 2.1.1) from the record's leaf up to the shard's root.
type RecordProof struct {
	Format     string          `json:"format"`
	Version    int             `json:"version"`
	Record     json.RawMessage `json:"record"` // the record's export line
	Shard      uint32          `json:"shard"`
	Size       uint64          `json:"size"`
	Path       []string        `json:"path"`
	Checkpoint string          `json:"checkpoint"`
}

// NewRecordProof returns the inclusion proof for a record.
func NewRecordProof(body []byte, r *ledger.Record, size uint64, path tlog.RecordProof, signed []byte) RecordProof {
	l := AppendLine(nil, body, r)
	p := RecordProof{Format: RecordFormat, Version: exportVersion, Record: l[:len(l)-1], Shard: r.Shard, Size: size, Path: []string{}, Checkpoint: string(signed)}
	for _, h := range path {
		p.Path = append(p.Path, hex.EncodeToString(h[:]))
	}
	return p
}

// ConsistencyProof proves that the log of From records is a prefix of the log of Size records (RFC
// 6962, section 2.1.2).
type ConsistencyProof struct {
	Format   string   `json:"format"`
	Version  int      `json:"version"`
	Shard    uint32   `json:"shard"`
	From     uint64   `json:"from"`
	FromRoot string   `json:"from_root"`
	Size     uint64   `json:"size"`
	Root     string   `json:"root"`
	Path     []string `json:"path"`
}

// NewConsistencyProof returns the consistency proof between two heads.
func NewConsistencyProof(from, to Head, path tlog.TreeProof) ConsistencyProof {
	p := ConsistencyProof{Format: ConsistencyFormat, Version: exportVersion, Shard: to.Shard, From: from.Size, FromRoot: hex.EncodeToString(from.Root[:]),
		Size: to.Size, Root: hex.EncodeToString(to.Root[:]), Path: []string{}}
	for _, h := range path {
		p.Path = append(p.Path, hex.EncodeToString(h[:]))
	}
	return p
}

// Check verifies the proof against two heads.
func (p *ConsistencyProof) Check(from, to Head) error {
	if from.Size == 0 {
		return nil // the empty log is a prefix of every log
	}
	path, err := parsePath(p.Path)
	if err != nil {
		return err
	}
	return tlog.CheckTree(path, int64(to.Size), to.Root, int64(from.Size), from.Root)
}

func parsePath(list []string) ([]tlog.Hash, error) {
	var path []tlog.Hash
	for _, s := range list {
		h, err := parseHash(s)
		if err != nil {
			return nil, err
		}
		path = append(path, h)
	}
	return path, nil
}
