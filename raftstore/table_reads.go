package raftstore

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Lookups, scans, snapshots, ingestions and compactions all read tables, but Pebble reports only their failed
// checksums as corruption. tableReads sits below all of them and makes a bad sector look the same. Every reader then
// gets ErrCorrupt, and Config.OnDamage is called before the reader can drop the error or panic.

// maxBadBlocks limits the failed checksums that are remembered.
const maxBadBlocks = 4096

// tableReads is the file system through which Pebble reads tables.
type tableReads struct {
	vfs.FS

	// After each failed checksum, Pebble searches the block for a flipped bit, which can take seconds. A later read of
	// that block therefore fails at once.
	mu  sync.RWMutex
	bad map[blockAt]error
}

type blockAt struct {
	path   string
	offset int64
}

// watchTableReads makes the database pass each failed read of a table to report, unless exempt, which may be nil,
// accepts the table's key range.
func watchTableReads(o *pebble.Options, report func(error), exempt func(first, last []byte) bool) {
	reads := &tableReads{FS: o.FS, bad: map[blockAt]error{}}
	o.FS = reads
	o.EventListener.DataCorruption = func(info pebble.DataCorruptionInfo) {
		reads.remember(info)
		if exempt != nil && exempt(info.Bounds.Start, info.Bounds.End.Key) {
			return
		}
		damage := fmt.Errorf("%s: %w", info.Path, readError(info.Details))
		report(markPayloads(damage, isPayloadRange(info.Bounds.Start, info.Bounds.End.Key)))
	}
}

// failedChecksum extracts a block's offset, which Pebble reports only as text.
var failedChecksum = regexp.MustCompile(`block (\d+)/\d+: \S+ checksum mismatch`)

func (r *tableReads) remember(info pebble.DataCorruptionInfo) {
	match := failedChecksum.FindStringSubmatch(info.Details.Error())
	if match == nil {
		return
	}
	offset, err := strconv.ParseInt(match[1], 10, 64)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && len(r.bad) < maxBadBlocks {
		r.bad[blockAt{info.Path, offset}] = fmt.Errorf("%s: %w", match[0], pebble.ErrCorruption)
	}
}

// Open implements vfs.FS.
func (r *tableReads) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	var f vfs.File
	err := reread(func() (err error) {
		f, err = r.FS.Open(name, opts...)
		return err
	})
	if !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	if err != nil {
		return nil, sectorError(err)
	}
	return tableFile{f, r, name}, nil
}

// Unwrap implements vfs.FS.
func (r *tableReads) Unwrap() vfs.FS { return r.FS }

type tableFile struct {
	vfs.File
	reads *tableReads
	path  string
}

func (f tableFile) ReadAt(b []byte, offset int64) (int, error) {
	f.reads.mu.RLock()
	known := f.reads.bad[blockAt{f.path, offset}]
	f.reads.mu.RUnlock()
	if known != nil {
		return 0, known
	}
	var n int
	err := reread(func() (err error) {
		n, err = f.File.ReadAt(b, offset)
		return err
	})
	return n, sectorError(err)
}

// reread calls read again after a media error. One failure does not prove damage, which can fail a task for good.
func reread(read func() error) error {
	if err := read(); !IsMediaError(err) {
		return err
	}
	return read()
}

// IsMediaError reports whether err indicates a bad sector or a failed checksum of the file system.
func IsMediaError(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG)
}

func sectorError(err error) error {
	if !IsMediaError(err) {
		return err
	}
	return fmt.Errorf("%v: %w", err, pebble.ErrCorruption)
}

// readError converts a Pebble corruption error to ErrCorrupt and drops its machine-readable second line.
func readError(err error) error {
	if !pebble.IsCorruptionError(err) {
		return err
	}
	what, _, _ := strings.Cut(err.Error(), "\n")
	return fmt.Errorf("%s: %w", what, ErrCorrupt)
}

type payloadDamage struct{ error }

func (e payloadDamage) Unwrap() error { return e.error }

func markPayloads(damage error, onlyPayloads bool) error {
	if onlyPayloads {
		return payloadDamage{damage}
	}
	return damage
}

// OnlyPayloads reports whether damage from Config.OnDamage or [Store.Scrub] is confined to rows of DescendingKind.
func OnlyPayloads(damage error) bool { return errors.As(damage, new(payloadDamage)) }
