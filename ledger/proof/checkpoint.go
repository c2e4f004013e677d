package proof

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

// Head is the size and Merkle root of a shard's audit log.
type Head struct {
	Shard uint32
	Size  uint64
	Root  tlog.Hash
}

// Checkpoint is an audit checkpoint: the heads of all of a cluster's shards, sorted by
// shard. Its text form is the body of a signed note:
//
//	quorate audit checkpoint 2
//	quorate/CLUSTER/audit            the log's name; CLUSTER is the cluster ID, 32 hex digits
//	time MILLISECONDS                Unix time on the signing node
//	shard NUMBER SIZE ROOT           one line per shard, ROOT in base64
//
// Version 1 has a different header and remains supported; see FORMAT.md.
type Checkpoint struct {
	Version    int // 2, or 0 for version 1
	Cluster    [16]byte
	TimeMillis int64
	Shards     []Head
}

// MaxCheckpointBytes limits a signed checkpoint. It fits 1024 shard lines of 80 bytes and 1024
// signatures of 150 bytes.
const MaxCheckpointBytes = 1024 * 256

// ErrCheckpoint is wrapped by errors about malformed checkpoint text.
var ErrCheckpoint = errors.New("not an audit checkpoint")

// Origin returns the name of a cluster's audit log.
func Origin(cluster [16]byte) string { return fmt.Sprintf("quorate/%x/audit", cluster) }

func (h *Head) line() string {
	return fmt.Sprintf("shard %d %d %s", h.Shard, h.Size, base64.StdEncoding.EncodeToString(h.Root[:]))
}

// version2Header is the first line of version 2.
const version2Header = "quorate audit checkpoint 2\n"

// Text returns the text that nodes sign.
func (c *Checkpoint) Text() string {
	var top Tree
	var size uint64
	var lines strings.Builder
	for i := range c.Shards {
		l := c.Shards[i].line()
		top.Append(Leaf([]byte(l)))
		lines.WriteString(l + "\n")
		size += c.Shards[i].Size
	}
	if c.Version == 2 {
		return fmt.Sprintf("%s%s\ntime %d\n%s", version2Header, Origin(c.Cluster), c.TimeMillis, lines.String())
	}
	root := top.Root()
	return fmt.Sprintf("%s\n%d\n%s\ntime %d\n%s", Origin(c.Cluster), size, base64.StdEncoding.EncodeToString(root[:]), c.TimeMillis, lines.String())
}

// ParseCheckpoint parses checkpoint text without signatures. It accepts only the canonical form
// that [Checkpoint.Text] returns.
func ParseCheckpoint(text string) (Checkpoint, error) {
	var c Checkpoint
	bad := func(line int, what string) (Checkpoint, error) {
		return Checkpoint{}, fmt.Errorf("line %d: %s: %w", line, what, ErrCheckpoint)
	}
	lines := strings.Split(text, "\n")
	of, at := 0, 3 // indexes of the origin line and the time line
	if strings.HasPrefix(text, version2Header) {
		c.Version, of, at = 2, 1, 2
	}
	if len(lines) < at+2 || lines[len(lines)-1] != "" {
		return bad(len(lines), "the text is too short")
	}
	var cluster []byte
	if n, err := fmt.Sscanf(lines[of], "quorate/%x/audit", &cluster); n != 1 || err != nil || len(cluster) != len(c.Cluster) {
		return bad(of+1, "expected quorate/CLUSTER/audit")
	}
	c.Cluster = [16]byte(cluster)
	var err error
	if t, ok := strings.CutPrefix(lines[at], "time "); !ok {
		return bad(at+1, "the time is missing")
	} else if c.TimeMillis, err = strconv.ParseInt(t, 10, 64); err != nil {
		return bad(at+1, "invalid time")
	}
	for i, l := range lines[at+1 : len(lines)-1] {
		f := strings.Split(l, " ")
		if len(f) != 4 || f[0] != "shard" {
			return bad(i+at+2, "expected shard NUMBER SIZE ROOT")
		}
		shard, err1 := strconv.ParseUint(f[1], 10, 32)
		size, err2 := strconv.ParseUint(f[2], 10, 63)
		root, err3 := base64.StdEncoding.DecodeString(f[3])
		if err1 != nil || err2 != nil || err3 != nil || len(root) != tlog.HashSize {
			return bad(i+at+2, "invalid shard number, size or root")
		}
		if n := len(c.Shards); n > 0 && c.Shards[n-1].Shard >= uint32(shard) {
			return bad(i+at+2, "shards out of order")
		}
		c.Shards = append(c.Shards, Head{uint32(shard), size, tlog.Hash(root)})
	}
	if c.Text() != text {
		return bad(2, "the text is not in canonical form")
	}
	return c, nil
}

// Head returns the head of the given shard.
func (c *Checkpoint) Head(shard uint32) (Head, bool) {
	for _, h := range c.Shards {
		if h.Shard == shard {
			return h, true
		}
	}
	return Head{}, false
}

// Signed is a checkpoint with verified signatures.
type Signed struct {
	Checkpoint
	By []string // names of the known keys that signed it
}

// Open verifies and parses a signed checkpoint. Each key has the signed-note form name+hash+key,
// prefixed with [Removed] if its node has left the cluster. Every signature by one of these keys
// must be valid, and there must be at least need of them. If need is 0, Open requires a majority of
// the current nodes' keys and does not count removed nodes.
func Open(signed []byte, keys []string, need int) (Signed, error) {
	if len(signed) > MaxCheckpointBytes {
		return Signed{}, fmt.Errorf("%d bytes exceeds the limit of %d: %w", len(signed), MaxCheckpointBytes, ErrCheckpoint)
	}
	signed = bytes.ReplaceAll(signed, []byte("\r\n"), []byte("\n")) // signed text never contains a carriage return
	type identity struct {
		name string
		hash uint32
	}
	var vs []note.Verifier
	counts := map[identity]bool{}
	known := 0
	for _, k := range keys {
		k, left := strings.CutPrefix(strings.TrimSpace(k), Removed)
		v, err := note.NewVerifier(k)
		if err != nil {
			return Signed{}, fmt.Errorf("key %q: %w", k, err)
		}
		vs = append(vs, v)
		if !left || need > 0 {
			counts[identity{v.Name(), v.KeyHash()}] = true
			known++
		}
	}
	if need <= 0 {
		need = known/2 + 1
	}
	n, err := note.Open(signed, note.VerifierList(vs...))
	var foreign *note.UnverifiedNoteError
	if errors.As(err, &foreign) {
		err = fmt.Errorf("%w: %w", ErrForeign, err)
	}
	if err != nil {
		return Signed{}, fmt.Errorf("checkpoint: it was altered, or no known key signed it: %w", err)
	}
	c, err := ParseCheckpoint(n.Text)
	if err != nil {
		return Signed{}, fmt.Errorf("checkpoint: %w", err)
	}
	s := Signed{Checkpoint: c}
	signers := 0
	for _, sig := range n.Sigs {
		if raw, err := base64.StdEncoding.DecodeString(sig.Base64); err != nil || base64.StdEncoding.EncodeToString(raw) != sig.Base64 {
			return Signed{}, fmt.Errorf("checkpoint: the signature by %s is not canonical base64: %w", sig.Name, ErrCheckpoint)
		}
		s.By = append(s.By, sig.Name)
		if counts[identity{sig.Name, sig.Hash}] {
			signers++
		}
	}
	if signers < need {
		return s, fmt.Errorf("checkpoint: signed by %s: %d of %d eligible keys, but %d are needed (keys of removed nodes count only if you set the required number of signatures)",
			strings.Join(s.By, ", "), signers, known, need)
	}
	return s, nil
}

// Removed is the prefix for the key of a node that has left the cluster.
const Removed = "# removed: "

// ReadKeys parses one key per line into the form that [Open] takes. current is the number of keys
// whose nodes have not been removed.
func ReadKeys(text string) (keys []string, current int) {
	for _, l := range strings.Split(text, "\n") {
		l = strings.TrimSpace(l)
		if strings.HasPrefix(l, Removed) {
			keys = append(keys, l)
		} else if l != "" && !strings.HasPrefix(l, "#") {
			keys = append(keys, l)
			current++
		}
	}
	return keys, current
}
