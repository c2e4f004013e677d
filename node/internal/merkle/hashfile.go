package merkle

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/internal/files"
)

// hashFile stores a tree's hashes in the order of package tlog. A file that omits those of the first records starts
// with prunedMagic, their number (u64, big-endian) and the peaks of their tree. The peaks suffice for every proof about
// later records and tree sizes.
type hashFile struct {
	files.File
	base  int64               // storage index of the first hash after the peaks
	start int64               // its offset in the file
	peaks map[int64]tlog.Hash // by storage index
}

const (
	prunedMagic      = "quorate pruned hashes 1\n" // with the number, as long as one hash
	maxPrunedRecords = 1 << 56
	copyBytes        = 256 << 10
)

// openHashFile opens or creates a hash file. If its header is damaged, its hashes will not match the saved root.
func openHashFile(fs files.FS, path string) (*hashFile, error) {
	f, err := fs.OpenReadWrite(path)
	if err != nil {
		return nil, err
	}
	h, head := &hashFile{File: f}, make([]byte, hashSize*65)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.Join(err, f.Close())
	}
	records := binary.BigEndian.Uint64(head[len(prunedMagic):])
	if !bytes.HasPrefix(head, []byte(prunedMagic)) || records > maxPrunedRecords {
		return h, nil
	}
	h.base, h.start, h.peaks = tlog.StoredHashCount(int64(records)), hashSize, map[int64]tlog.Hash{}
	for _, at := range peakIndexes(records) {
		h.peaks[at], h.start = tlog.Hash(head[h.start:]), h.start+hashSize
	}
	return h, nil
}

// read fills b with the hashes from a storage index. Omitted hashes read as zeros, like a hole in the file.
func (h *hashFile) read(b []byte, at int64) error {
	for ; at < h.base && len(b) > 0; at++ {
		peak := h.peaks[at]
		b = b[copy(b, peak[:]):]
	}
	if len(b) == 0 {
		return nil
	}
	_, err := h.ReadAt(b, h.start+(at-h.base)*hashSize)
	return err
}

// write stores hashes from a storage index, which must be at least h.base.
func (h *hashFile) write(b []byte, at int64) error {
	_, err := h.WriteAt(b, h.start+(at-h.base)*hashSize)
	return err
}

// rewriteFrom atomically replaces the hash file with one that omits the hashes of a tree, and has the later ones up
// to the storage index end. The caller must hold l.advance.
func (l *Log) rewriteFrom(before proof.Tree, end int64) error {
	path, old := l.path+".hashes", l.mu.file
	tmp := path + ".new"
	if err := l.fs.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := l.fs.OpenReadWrite(tmp)
	if err != nil {
		return err
	}
	out, b := io.NewOffsetWriter(f, 0), binary.BigEndian.AppendUint64([]byte(prunedMagic), before.Size)
	for _, p := range before.Peaks {
		b = append(b, p[:]...)
	}
	_, err = out.Write(b)
	b = make([]byte, copyBytes)
	for at := tlog.StoredHashCount(int64(before.Size)); at < end && err == nil; at += copyBytes / hashSize {
		part := b[:min(copyBytes, (end-at)*hashSize)]
		if err = old.read(part, at); err == nil {
			_, err = out.Write(part)
		}
	}
	if err == nil {
		err = f.Sync()
	}
	var next *hashFile
	if err = errors.Join(err, f.Close()); err == nil {
		err = l.fs.Rename(tmp, path)
	}
	if err == nil {
		next, err = openHashFile(l.fs, path)
	}
	if err != nil {
		_ = l.fs.Remove(tmp) // frees its space; it may be gone already
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.file = next
	return old.Close()
}

// dropPruned removes the hashes of pruned records once they are a third of the file, which bounds the copying.
func (l *Log) dropPruned(f *Floor) error {
	keep := tlog.StoredHashCount(int64(f.Pruned))
	if dead := keep - l.mu.file.base; dead <= 0 || 2*dead < l.mu.stored-keep {
		return nil
	}
	before, err := proof.EdgeOf(f.Pruned, l)
	if err != nil {
		return err
	}
	return l.rewriteFrom(before, l.mu.stored)
}
