package proof

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"

	"golang.org/x/mod/sumdb/tlog"
)

// ArchiveFormat is the format name in an archive's header.
const (
	ArchiveFormat  = "quorate-audit-archive"
	archiveVersion = 1
)

// ArchiveHeader is the first line of an archive. The archive holds records First to Last of one
// shard, in the line format of an export, so that journals can delete them. Path is the consistency
// proof (RFC 6962, section 2.1.2) from Last records to the Size records that a checkpoint signs.
type ArchiveHeader struct {
	Format    string   `json:"format"`
	Version   int      `json:"version"`
	ClusterID string   `json:"cluster_id"`
	Shard     uint32   `json:"shard"`
	First     uint64   `json:"first"`
	Last      uint64   `json:"last"`
	Frontier  []string `json:"frontier"`
	Size      uint64   `json:"size"`
	Path      []string `json:"path"`
}

// NewArchiveHeader returns the header of an archive that ends at record last. before is the tree of
// the records that precede the archive.
func NewArchiveHeader(c *Checkpoint, before *Tree, last uint64, head Head, path tlog.TreeProof) ArchiveHeader {
	h := ArchiveHeader{Format: ArchiveFormat, Version: archiveVersion, ClusterID: hex.EncodeToString(c.Cluster[:]), Shard: head.Shard,
		First: before.Size + 1, Last: last, Frontier: []string{}, Size: head.Size, Path: []string{}}
	for _, p := range before.Peaks {
		h.Frontier = append(h.Frontier, hex.EncodeToString(p[:]))
	}
	for _, p := range path {
		h.Path = append(h.Path, hex.EncodeToString(p[:]))
	}
	return h
}

// Append appends the header line to dst.
func (h *ArchiveHeader) Append(dst []byte) []byte {
	b, err := json.Marshal(h)
	if err != nil {
		panic("proof: header: " + err.Error()) // plain fields always marshal
	}
	return append(append(dst, b...), '\n')
}

func (h *ArchiveHeader) section() Section {
	return Section{Shard: h.Shard, First: h.First, Size: h.Last, Frontier: h.Frontier}
}

// VerifyArchive reads a decompressed archive and checks every byte against its checkpoint. The
// caller must first verify the checkpoint's signatures with [Open]. The report has one section. The
// error is a *Fault or a read error.
func VerifyArchive(r io.Reader, c *Checkpoint) (Report, error) {
	v := verifier{in: bufio.NewReaderSize(r, 64<<10), c: c}
	err := v.archive()
	return v.report, err
}

func (v *verifier) archive() error {
	h, err := v.archiveHeader()
	if err != nil {
		return err
	}
	head, ok := v.c.Head(h.Shard)
	path, perr := parsePath(h.Path)
	s := h.section()
	_, whole := s.tree()
	switch {
	case h.ClusterID != hex.EncodeToString(v.c.Cluster[:]):
		return v.fault(Foreign, 0, "the archive is from cluster %s, but the checkpoint is from cluster %x", h.ClusterID, v.c.Cluster)
	case !ok || !whole || perr != nil || h.First > h.Last || h.Last > h.Size:
		return v.fault(Altered, 0, "the header is invalid for shard %d", h.Shard)
	case h.Size != head.Size:
		return v.fault(Foreign, 0, "the archive's proof is for %d records of shard %d, but the checkpoint has %d; use the archive's own checkpoint", h.Size, h.Shard, head.Size)
	}
	v.header.Shards = []Section{s}
	v.report.Cluster, v.report.Shards = h.ClusterID, v.header.Shards
	if err := v.section(&v.header.Shards[0]); err != nil {
		return err
	}
	root := v.lines.Tree.Root()
	if h.Last == head.Size && (root != head.Root || len(path) > 0) || h.Last < head.Size && tlog.CheckTree(path, int64(head.Size), head.Root, int64(h.Last), root) != nil {
		return v.fault(Altered, v.last+1, "records %d to %d do not match the checkpoint, or the header's frontier or path was altered", h.First, h.Last)
	}
	v.at++
	return v.end()
}

func (v *verifier) archiveHeader() (h ArchiveHeader, err error) {
	b, err := v.next()
	if errors.Is(err, io.EOF) {
		return h, v.fault(Truncated, 0, "the file is empty")
	}
	if err != nil {
		return h, err
	}
	if json.Unmarshal(b, &h) != nil || h.Format != ArchiveFormat || h.Version != archiveVersion || !bytes.Equal(h.Append(nil), b) {
		return h, v.fault(Altered, 0, "the first line is not a version %d audit archive header", archiveVersion)
	}
	return h, nil
}

// Tree returns the tree of the records that precede the archive, and whether the header describes a
// valid one.
func (h *ArchiveHeader) Tree() (Tree, bool) {
	s := h.section()
	return s.tree()
}
