package raftstore

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// pebbleLogger stops the store on Pebble's fatal errors. Pebble does not expect Fatalf to return,
// so Fatalf exits the calling goroutine before it can acknowledge anything.
type pebbleLogger struct {
	name  string
	log   *slog.Logger
	fatal func(error)
}

func (l *pebbleLogger) Infof(string, ...any) {} // Pebble logs every flush and compaction

func (l *pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("raftstore: pebble", "layer", "L5", "db", l.name, "error", fmt.Sprintf(format, args...))
}

func (l *pebbleLogger) Fatalf(format string, args ...any) {
	err := fmt.Errorf("%s: %s", l.name, fmt.Sprintf(format, args...))
	for _, arg := range args {
		if cause, ok := arg.(error); ok && (errors.Is(cause, os.ErrNotExist) || pebble.IsCorruptionError(cause)) {
			err = asDamage(err)
		}
	}
	l.fatal(err)
	runtime.Goexit()
}

// pebbleFormat is the format of Pebble's files. It is named, and not pebble.FormatNewest, because opening a
// database upgrades its files irreversibly: an update of Pebble would prevent a rollback to the previous release.
// In Pebble's default format, a flipped bit in the write-ahead log silently drops all later records.
const pebbleFormat = pebble.FormatValueSeparation

// openPebble opens or creates a database in pebbleFormat.
func openPebble(name, dir string, fs vfs.FS, cache *pebble.Cache, tune func(*pebble.Options), log *slog.Logger, fatal func(error)) (*pebble.DB, *pebble.Options, error) {
	logger := &pebbleLogger{name: name, log: log, fatal: fatal}
	opts := &pebble.Options{
		FS:                          fs,
		Cache:                       cache,
		FormatMajorVersion:          pebbleFormat,
		MemTableStopWritesThreshold: 4,
		L0CompactionThreshold:       4,
		MaxOpenFiles:                maxOpenFiles,
		Logger:                      logger,
		EventListener: &pebble.EventListener{
			// Typically a full disk or an unreadable table. A failed fsync stops the store through
			// bufferedFS.
			BackgroundError: func(err error) { logger.Errorf("background work failed, it will be retried: %v", err) },
			// The reader also gets the error, but see Config.OnDamage.
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				fatal(fmt.Errorf("%s: %s: %v: %w", name, info.Path, info.Details, ErrCorrupt))
			},
			DiskSlow: func(info pebble.DiskSlowInfo) {
				log.Warn("raftstore: slow disk", "layer", "L5", "db", name, "what", info.String())
			},
		},
	}
	// Compactions run one at a time and each starts the next. The default scheduler's 100 ms
	// polling is therefore useless, and would wake an idle node 20 times a second.
	opts.CompactionConcurrencyRange = func() (lower, upper int) { return 1, 1 }
	scheduler := newBackoffScheduler(pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest())
	opts.Experimental.CompactionScheduler = scheduler
	// Stronger settings use zstd, which is slow without cgo.
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionFastest })
	if fs == nil || fs == vfs.Default {
		opts.WithFSDefaults() // enables health checks
	}
	told := &bufferedFS{FS: opts.FS, unsynced: fatal}
	told.opening.Store(true)
	opts.FS = told
	tune(opts)
	// The scheduler must see every error, also those that tune keeps out of the log.
	report := opts.EventListener.BackgroundError
	opts.EventListener.BackgroundError = func(err error) {
		scheduler.failed.Store(true)
		report(err)
	}
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", dir, err)
	}
	told.opening.Store(false)
	return db, opts, nil
}

// Each open table costs a descriptor and memory, so a small block cache comes with a small cache of open tables.
const (
	minOpenFiles, maxOpenFiles = 128, 512
	cacheBytesPerFile          = 32 << 10
)

// stateMemTableBytes is small because the state is written only by ingestion.
const stateMemTableBytes = 1 << 20

// stateManifestBytes is the size at which Pebble starts a new manifest. It keeps two, by default of 128 MiB each.
const stateManifestBytes = 512 << 10

// Each checkpoint adds an L0 table for rows with unordered keys. Time-ordered rows bypass L0; see
// tops. L0 is compacted once stateTables tables overlap at one key. Its tables are uncompressed,
// because most rows are read at most once, and lookups use Bloom filters. The ledger prefixes
// unordered keys with an era. A busy shard fills an era with fewer than stateTables tables, so it
// is compacted only when L0 reaches 500 tables.
const (
	stateTables     = 32
	stateTablesStop = 512       // blocks nothing, since the state is written by ingestion
	stateBaseBytes  = 256 << 20 // size of the base level
	stateFilterBits = 10        // Bloom filter bits per L0 row: 1% false positives
	stateBlockBytes = 16 << 10  // 4 KiB makes writes and compactions a sixth slower; 32 KiB gains nothing
)

func stateOptions(o *pebble.Options) {
	o.MemTableSize = stateMemTableBytes
	o.L0CompactionThreshold, o.L0StopWritesThreshold = 2*stateTables, stateTablesStop // Pebble counts each sublevel twice
	o.LBaseMaxBytes = stateBaseBytes
	o.MaxManifestFileSize = stateManifestBytes
	o.Experimental.SpanPolicyFunc = splitAtPayloads
	for i := range o.Levels {
		o.Levels[i].BlockSize = stateBlockBytes
		o.Levels[i].FilterPolicy = pebble.NoFilterPolicy
	}
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(stateFilterBits)
	o.Levels[0].Compression = func() *sstable.CompressionProfile { return sstable.NoCompression }
}
