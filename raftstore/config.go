package raftstore

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// MaxShards is the maximum number of shards.
const MaxShards = 4096

// maxCommand bounds Config.MaxCommandBytes and Config.MaxBatchBytes.
const maxCommand = 64 << 20

// DefaultDiskReserve is the default of Config.DiskReserveBytes.
const DefaultDiskReserve = 256 << 20

// Config configures a Store. Zero means the default.
type Config struct {
	Dir     string         // data directory; holds log/, state/, journal/, staging/ and marks
	RaftID  uint64         // non-zero ID of this process; data written under another ID is rejected
	FS      vfs.FS         // nil selects the OS file system, with health checks
	Machine MachineFactory // required
	// Transport sends outgoing messages and is required. Pass incoming ones to Step and Receive.
	Transport Transport
	Logger    *slog.Logger     // nil: discard
	Now       func() time.Time // default time.Now; used only for entry timestamps
	// Timestamp, if set, replaces Now as the source of a shard's entry timestamps, in Unix milliseconds.
	Timestamp func(shard uint32) int64

	TickInterval   time.Duration // default 100 ms: one step of raft's clock
	ElectionTicks  int           // default 10: an unresponsive leader is replaced after 1 to 2 times this many ticks
	HeartbeatTicks int           // default 3
	// PeerHeartbeat, if set, returns the shortest heartbeat interval that a peer expects. The store then sends
	// heartbeats that often, but not more often than every 3 ticks. It is called on every tick.
	PeerHeartbeat func() time.Duration

	Engines            int // goroutines that share the work of driving the shards; default GOMAXPROCS/2
	MaxCommandBytes    int // default 4 MiB; larger commands get ErrTooLarge
	MaxBatchCommands   int // default 256 commands per entry
	MaxBatchBytes      int // default 64 KiB per entry; a larger command gets its own entry
	MaxInflightEntries int // default 16 proposed but unapplied entries per shard
	MailboxCommands    int // default 65,536 queued commands per shard, then ErrOverloaded
	MailboxBytes       int // default 64 MiB of queued commands per shard, then ErrOverloaded

	CheckpointInterval time.Duration // default 2 s between state checkpoints of an active shard
	CheckpointBytes    int64         // default 32 MiB of applied entries trigger an early checkpoint
	CheckpointMinBytes int64         // default 0; with fewer applied bytes, the interval starts no checkpoint unless an Advisor asks
	LogRetainEntries   uint64        // default 512 entries retained before the checkpoint for lagging peers
	LogRetainMax       uint64        // default 4,096; a peer that lags further gets a snapshot
	LogRetainBytes     int64         // default 128 MiB of retained entries per shard, or four times that for a peer that responds

	JournalSegmentBytes int64 // default 64 MiB per journal file; TrimJournal deletes whole files

	DiskReserveBytes int64         // default 256 MiB; proposals marked New are rejected below this much free space; negative disables
	DiskBudgetBytes  int64         // default 0 (unlimited); proposals marked New are rejected once Dir uses 7/8 of it
	StallAfter       time.Duration // default 2 s; a slower log write triggers leadership transfers

	// SnapshotBytesPerSecond limits the combined compressed output of snapshots and backups. The
	// default is DefaultSnapshotBytesPerSecond. A negative value disables the limit.
	SnapshotBytesPerSecond int64

	CacheBytes      int64 // default 16 MiB of block cache for the state database
	LogSegmentBytes int64 // default 16 MiB per log file; a few spare files are kept

	// OnFatal is called once after an unrecoverable error such as a failed fsync, corruption or
	// divergence. It must not block or call the store, and the process should exit. If nil, the
	// store panics.
	OnFatal func(error)
	// OnDamage, if set, is called instead of OnFatal for each read of a damaged table, and only that read fails.
	// It must not call the store.
	OnDamage func(error)
	// OnJournalDamage, if set, is called when a snapshot or a backup has read a damaged journal. Receivers reject
	// such streams until [Store.MendJournal] has repaired it.
	OnJournalDamage func(shard uint32, err error)
	// FormatCheck makes [Open], [OpenRescue] and [SurvivorSet.Add] return its error.
	FormatCheck FormatCheck
	// OnRepaired, if set, is called after the store has replaced damaged log files without a loss.
	OnRepaired func(reason string)
	// KeepSpares keeps a second copy of the small files that a [Rescue] cannot do without. Open restores them.
	KeepSpares bool
	// MayNeedRescue, if set, reports whether the store's files may be damaged. Meanwhile a shard's only voter keeps a log
	// that still has its first entry, up to LogRetainBytes, so that a [Rescue] can replay it. It must not call the store.
	MayNeedRescue func() bool
	// HistoryLost, if set, returns the commands that tell a shard's machine that acknowledged entries may be lost.
	// Such entries had an index above kept and a term of at most lastTerm. The commands precede all new ones.
	HistoryLost func(shard uint32, lastTerm, kept uint64) [][]byte
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if now := c.Now; c.Timestamp == nil {
		c.Timestamp = func(uint32) int64 { return now().UnixMilli() }
	}
	if c.OnFatal == nil {
		c.OnFatal = func(err error) { panic(err) }
	}
	setDefault(&c.TickInterval, 100*time.Millisecond)
	setDefault(&c.ElectionTicks, 10)
	setDefault(&c.HeartbeatTicks, defaultHeartbeatTicks)
	setDefault(&c.Engines, max(1, runtime.GOMAXPROCS(0)/2))
	setDefault(&c.MaxCommandBytes, 4<<20)
	setDefault(&c.MaxBatchCommands, 256)
	setDefault(&c.MaxBatchBytes, 64<<10)
	setDefault(&c.MaxInflightEntries, 16)
	setDefault(&c.MailboxCommands, 65536)
	setDefault(&c.MailboxBytes, 64<<20)
	setDefault(&c.CheckpointInterval, 2*time.Second)
	setDefault(&c.CheckpointBytes, 32<<20)
	setDefault(&c.LogRetainEntries, 512)
	setDefault(&c.LogRetainMax, 4096)
	setDefault(&c.LogRetainBytes, 128<<20)
	setDefault(&c.JournalSegmentBytes, 64<<20)
	// Enough for the log (4 × 16 MiB plus live entries), one table being written and one being
	// compacted (64 MiB each).
	setDefault(&c.DiskReserveBytes, DefaultDiskReserve)
	setDefault(&c.StallAfter, 2*time.Second)
	setDefault(&c.SnapshotBytesPerSecond, DefaultSnapshotBytesPerSecond)
	setDefault(&c.CacheBytes, 16<<20)
	setDefault(&c.LogSegmentBytes, 16<<20)
	return c
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// validate reports all configuration errors together.
func (c Config) validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(c.Dir != "", "Dir is empty")
	check(c.RaftID != 0 && c.RaftID < 1<<63, "RaftID %d is not in 1..2^63-1", c.RaftID)
	check(c.Machine != nil, "Machine is nil")
	check(c.Transport != nil, "Transport is nil")
	check(c.TickInterval > 0, "TickInterval %v is not positive", c.TickInterval)
	check(c.HeartbeatTicks > 0, "HeartbeatTicks %d is not positive", c.HeartbeatTicks)
	check(c.ElectionTicks > c.HeartbeatTicks, "ElectionTicks %d is not above HeartbeatTicks %d", c.ElectionTicks, c.HeartbeatTicks)
	check(c.Engines > 0, "Engines %d is not positive", c.Engines)
	check(c.MaxCommandBytes > 0 && c.MaxCommandBytes <= maxCommand, "MaxCommandBytes %d is not in 1..64 MiB", c.MaxCommandBytes)
	check(c.MaxBatchCommands > 0 && c.MaxBatchCommands <= maxCommandsPerEntry, "MaxBatchCommands %d is not in 1..%d", c.MaxBatchCommands, maxCommandsPerEntry)
	check(c.MaxBatchBytes > 0 && c.MaxBatchBytes <= maxCommand, "MaxBatchBytes %d is not in 1..64 MiB", c.MaxBatchBytes)
	check(c.MaxInflightEntries > 0, "MaxInflightEntries %d is not positive", c.MaxInflightEntries)
	check(c.MailboxCommands > 0, "MailboxCommands %d is not positive", c.MailboxCommands)
	check(c.MailboxBytes >= c.MaxCommandBytes, "MailboxBytes %d is below MaxCommandBytes %d", c.MailboxBytes, c.MaxCommandBytes)
	check(c.CheckpointInterval > 0, "CheckpointInterval %v is not positive", c.CheckpointInterval)
	check(c.CheckpointBytes > 0, "CheckpointBytes %d is not positive", c.CheckpointBytes)
	check(c.CheckpointMinBytes >= 0, "CheckpointMinBytes %d is negative", c.CheckpointMinBytes)
	check(c.LogRetainMax >= c.LogRetainEntries, "LogRetainMax %d is below LogRetainEntries %d", c.LogRetainMax, c.LogRetainEntries)
	check(c.LogRetainBytes > 0, "LogRetainBytes %d is not positive", c.LogRetainBytes)
	check(c.JournalSegmentBytes > 0, "JournalSegmentBytes %d is not positive", c.JournalSegmentBytes)
	check(c.StallAfter > 0, "StallAfter %v is not positive", c.StallAfter)
	check(c.CacheBytes > 0 && c.LogSegmentBytes > 0, "CacheBytes and LogSegmentBytes must be positive")
	return errors.Join(errs...)
}
