package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/raftstore"
)

const (
	magic = "QBKP\x01"
	// maxFrame limits a frame's JSON: 1 KiB for each of raftstore.MaxShards shards.
	maxFrame = 4 << 20
	// readAhead is the buffer size that raftstore's stream reader expects. With a smaller buffer it
	// would add its own and read past the end of the stream.
	readAhead = 256 << 10
)

// Header identifies the cluster and the time of a backup.
type Header struct {
	Cluster   string    `json:"cluster"`
	ClusterID string    `json:"cluster_id"`
	Shards    uint32    `json:"shards"`
	Time      time.Time `json:"time"`

	// Authority is the fingerprint of the cluster key; the key itself is never in a
	// backup. Authentication is that of api.Cluster. Earlier releases wrote neither.
	Authority      string `json:"authority,omitempty"`
	Authentication string `json:"authentication,omitempty"`
}

// Shard is one shard in a backup.
type Shard struct {
	Shard        uint32 `json:"shard"`
	Index        uint64 `json:"applied_index"`
	Term         uint64 `json:"term"`
	Rows         int    `json:"rows"`
	Records      uint64 `json:"ledger_records"`
	LedgerHead   string `json:"ledger_head"` // hex SHA-256 of the chain
	JournalBytes int64  `json:"journal_bytes"`
	Bytes        int64  `json:"bytes"` // length of the shard's stream in the file
	SHA256       string `json:"sha256"`
}

// Manifest describes the contents of a backup.
type Manifest struct {
	Header
	Contents []Shard `json:"contents"`

	// Consistent is true if all shards show the same instant. Earlier releases copied them one after another.
	Consistent bool `json:"consistent,omitempty"`

	// OmitsPayloads is true if the node left out damaged payloads. Only scheduled backups record it.
	OmitsPayloads bool `json:"omits_payloads,omitempty"`
}

// Size returns the total size of the shards' streams.
func (m Manifest) Size() (n int64) {
	for _, s := range m.Contents {
		n += s.Bytes
	}
	return n
}

// ErrDamaged is wrapped by every error about a corrupt backup file.
var ErrDamaged = errors.New("the backup is damaged")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func writeFrame(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	out := binary.LittleEndian.AppendUint32(nil, uint32(len(b)))
	out = binary.LittleEndian.AppendUint32(out, crc32.Checksum(b, castagnoli))
	_, err = w.Write(append(out, b...))
	return err
}

func readFrame(r io.Reader, v any) error {
	var head [8]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("truncated: %w", err)
	}
	n := binary.LittleEndian.Uint32(head[:])
	if n > maxFrame {
		return fmt.Errorf("frame of %d bytes is too large", n)
	}
	b := make([]byte, n)
	if got, err := io.ReadFull(r, b); err != nil {
		if json.NewDecoder(bytes.NewReader(b[:got])).Decode(new(json.RawMessage)) == nil {
			return errors.New("wrong frame length") // the payload is complete
		}
		return fmt.Errorf("truncated: %w", err)
	}
	if crc32.Checksum(b, castagnoli) != binary.LittleEndian.Uint32(head[4:]) {
		return errors.New("checksum mismatch")
	}
	return json.Unmarshal(b, v)
}

// chain recomputes a shard's audit hash chain from its records.
type chain struct {
	shard uint32
	head  ledger.Head
}

func newChain(shard uint32) *chain { return &chain{shard, ledger.NewChain(shard)} }

func (c *chain) add(record []byte) (err error) {
	c.head, _, _, err = ledger.VerifyChain(c.shard, c.head, record)
	return err
}

// begin sets the chain's head from the journal's floor note.
func (c *chain) begin(note []byte) (err error) {
	_, c.head, _, err = merkle.ReadFloor(c.shard, note)
	return err
}

func (c *chain) journalVisitor() raftstore.JournalSight {
	return raftstore.JournalSight{Floor: c.begin, Record: c.add}
}

func (c *chain) describe(info raftstore.SeedInfo) Shard {
	return Shard{Shard: info.Shard, Index: info.Index, Term: info.Term, Rows: info.Keys, Records: c.head.Seq,
		LedgerHead: hex.EncodeToString(c.head.Hash[:]), JournalBytes: info.JournalBytes}
}

// Reader reads a backup file sequentially.
type Reader struct {
	Header Header
	name   string
	f      io.Closer // nil if the caller owns the input
	in     countingReader
	r      *bufio.Reader
	next   uint32
	seen   []Shard
}

// countingReader is a reader that counts bytes.
type countingReader struct {
	r   io.Reader
	n   int64
	err error // of the last read
}

func (t *countingReader) Read(p []byte) (int, error) {
	n, err := t.r.Read(p)
	t.n, t.err = t.n+int64(n), err
	return n, err
}

// Open opens a file and reads its header.
func Open(path string) (*Reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	r, err := newReader(f, path)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r.f = f
	return r, nil
}

// foreignFormats maps the first bytes of files that are mistaken for backups to their descriptions.
var foreignFormats = map[string]string{"\x1f\x8b": "gzip data; decompress it first", "\x28\xb5\x2f\xfd": "zstd data; decompress it first", "PK\x03\x04": "a zip archive"}

// checkMagic returns an error unless b, the start of the input, may be that of a backup.
func checkMagic(b string) error {
	switch {
	case b == "":
		return errors.New("it is empty")
	case strings.HasPrefix(magic, b):
		return nil
	case b[:len(b)-1] == magic[:len(magic)-1]:
		return fmt.Errorf("it has format version %d, so it was altered or needs a newer release", b[len(b)-1])
	}
	for start, what := range foreignFormats {
		if strings.HasPrefix(b, start) {
			return errors.New("it is not a Quorate backup, but " + what)
		}
	}
	return fmt.Errorf("it is not a Quorate backup: it starts with %q", b)
}

// newReader reads the header from in, which errors call name.
func newReader(in io.Reader, name string) (*Reader, error) {
	r := &Reader{name: name, in: countingReader{r: in}}
	r.r = bufio.NewReaderSize(&r.in, readAhead)
	b := make([]byte, len(magic))
	n, err := io.ReadFull(r.r, b)
	if bad := checkMagic(string(b[:n])); bad != nil && r.readError() == nil {
		return nil, fmt.Errorf("backup: %s: %w", name, unusable{bad})
	}
	if err == nil {
		err = readFrame(r.r, &r.Header)
	}
	if err == nil && (r.Header.Shards == 0 || r.Header.Shards > raftstore.MaxShards) {
		err = fmt.Errorf("invalid shard count %d", r.Header.Shards)
	}
	if err != nil {
		return nil, r.damaged("header", err)
	}
	return r, nil
}

// Close closes the file.
func (r *Reader) Close() error { return r.f.Close() }

// at returns the file offset of the next byte.
func (r *Reader) at() int64 { return r.in.n - int64(r.r.Buffered()) }

// unusable is an ErrDamaged with a text of its own.
type unusable struct{ error }

// Is supports errors.Is.
func (unusable) Is(target error) bool { return target == ErrDamaged }

// readError returns the input's error, unless that is its end.
func (r *Reader) readError() error {
	if errors.Is(r.in.err, io.EOF) {
		return nil
	}
	return r.in.err
}

// damaged explains err, which occurred in the part what of the input.
func (r *Reader) damaged(what string, err error) error {
	switch {
	case r.readError() != nil:
		return fmt.Errorf("backup: cannot read %s: %w", r.name, r.in.err)
	case r.in.err != nil && r.r.Buffered() == 0 && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)):
		return fmt.Errorf("backup: %s: %w: it is truncated: it ends after %d bytes, in the %s", r.name, ErrDamaged, r.in.n, what)
	}
	return fmt.Errorf("backup: %s: %w: it is altered or corrupt: %s, near byte %d: %w", r.name, ErrDamaged, what, r.at(), err)
}

// Shard passes the next shard's stream to use, which must read it to the end and pass every journal
// record to audit.
func (r *Reader) Shard(use func(shard uint32, stream *bufio.Reader, audit raftstore.JournalSight) (raftstore.SeedInfo, error)) error {
	sum, c := sha256.New(), newChain(r.next)
	n, err := readLength(r.r)
	var info raftstore.SeedInfo
	if err == nil {
		stream := io.LimitedReader{R: r.r, N: n}
		through := bufio.NewReaderSize(io.TeeReader(&stream, sum), readAhead)
		info, err = use(r.next, through, c.journalVisitor())
		if _, more := through.ReadByte(); err == nil && !errors.Is(more, io.EOF) {
			err = errors.New("the stream is longer than its contents")
		}
		if r.in.err != nil && r.r.Buffered() == 0 && stream.N > 0 { // the input ended before the stream's stated length
			err = io.ErrUnexpectedEOF
		} else if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = errors.New("the stream is shorter than its contents")
		}
	}
	if err == nil && info.Shard != r.next {
		err = fmt.Errorf("the stream belongs to shard %d", info.Shard)
	}
	if err != nil {
		return r.damaged(fmt.Sprintf("data of shard %d", r.next), err)
	}
	x := c.describe(info)
	x.Bytes, x.SHA256 = n, hex.EncodeToString(sum.Sum(nil))
	r.seen = append(r.seen, x)
	r.next++
	return nil
}

const lengthBytes = 8 + 4

func appendLength(dst []byte, n int64) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(n))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[len(dst)-8:], castagnoli))
}

func readLength(r io.Reader) (int64, error) {
	var b [lengthBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, fmt.Errorf("truncated: %w", err)
	}
	n := int64(binary.LittleEndian.Uint64(b[:]))
	if crc32.Checksum(b[:8], castagnoli) != binary.LittleEndian.Uint32(b[8:]) || n < 0 {
		return 0, errors.New("checksum mismatch")
	}
	return n, nil
}

// Finish reads the manifest and verifies that it matches the shards and ends the file.
func (r *Reader) Finish() (Manifest, error) {
	var m Manifest
	if err := readFrame(r.r, &m); err != nil {
		return m, r.damaged("manifest", err)
	}
	if m.Header != r.Header || len(m.Contents) != len(r.seen) {
		return m, r.damaged("manifest", errors.New("the manifest belongs to another backup"))
	}
	for i, x := range r.seen {
		if m.Contents[i] != x {
			return m, r.damaged("manifest", fmt.Errorf("shard %d does not match the manifest: got %+v, want %+v", i, x, m.Contents[i]))
		}
	}
	if _, err := r.r.ReadByte(); !errors.Is(err, io.EOF) {
		return m, r.damaged("manifest", errors.New("unexpected data after the manifest"))
	}
	return m, nil
}

// Check reads and verifies an entire backup file. If it has a newer ledger format, the error wraps [ledger.ErrNewerFormat].
func Check(path string) (Manifest, error) {
	r, err := Open(path)
	if err != nil {
		return Manifest{}, err
	}
	defer r.Close()
	return r.check(nil)
}

// CheckReader is like [Check], but reads the backup from in, which errors call name.
func CheckReader(in io.Reader, name string) (Manifest, error) {
	r, err := newReader(in, name)
	if err != nil {
		return Manifest{}, err
	}
	return r.check(nil)
}

// check passes the rows of the task shards to row, unless that is nil.
func (r *Reader) check(row func(key, value []byte)) (Manifest, error) {
	for range r.Header.Shards {
		if err := r.checkShard(row); err != nil {
			return Manifest{}, err
		}
	}
	return r.Finish()
}

// checkShard reads the next shard. It reports a newer format only if the stream's checksum proves that it is no damage.
func (r *Reader) checkShard(row func(key, value []byte)) error {
	var newer error
	err := r.Shard(func(shard uint32, stream *bufio.Reader, audit raftstore.JournalSight) (raftstore.SeedInfo, error) {
		unlessNewer := func(verify func([]byte) error) func([]byte) error {
			return func(b []byte) error {
				if newer != nil { // this build may not know its audit records
					return nil
				}
				return verify(b)
			}
		}
		sight := raftstore.JournalSight{Floor: unlessNewer(audit.Floor), Record: unlessNewer(audit.Record)}
		sight.Meta = func(meta []byte) { newer = ledger.CheckCheckpointFormat(meta) }
		if shard != ledger.ControlShard {
			sight.Row = row
		}
		return raftstore.CheckStream(stream, sight)
	})
	if err == nil && newer != nil {
		return fmt.Errorf("backup: %s: shard %d: %w", r.name, r.next-1, newer)
	}
	return err
}
