package node

import (
	"cmp"

	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/hostmemory"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/server/streaming"
	"github.com/quorate/quorate/node/internal/server/web"
	"github.com/quorate/quorate/raftstore"
)

// Each of these limits is the memory budget divided by a constant below. The limits are rarely reached
// together: an idle node reaches none, and a busy node reaches those of the cache and the command queues.
const (
	cachePart      = 8 // Pebble's block cache
	mailboxPart    = 8 // queued commands of all shards
	checkpointPart = 8 // entries applied since the last state checkpoint
	bodyPart       = 4 // one HTTP body or NDJSON chunk that carries many tasks
	arrivingPart   = 4 // request bodies and messages in flight
	streamBytes    = 32 << 10
	connBytes      = 16 << 10
)

const (
	hostMemoryPart    = 4 // of the host's memory, for unfinished tasks if there is no memory budget
	softLimitFactor   = 3 // a lower soft limit makes a busy node collect garbage continuously
	maxTaskCacheBytes = 4 << 20
	taskCachePart     = 256
	cacheBytesPerSlot = 4 << 10 // the task cache also sets how many lease table slots stay unpacked
)

// taskMemory returns the budget for unfinished tasks, or 0 if there is none.
func (c *Config) taskMemory() int64 {
	host := cmp.Or(c.hooks.HostMemory, hostmemory.Limit())
	if c.MemoryBudgetBytes != 0 || host == 0 {
		return c.MemoryBudgetBytes
	}
	return max(host/hostMemoryPart, MinMemoryBudget)
}

// atMost lowers a default size to a part of the budget for unfinished tasks, so that it suits a small host.
func (c *Config) atMost(size, part int64) int64 { return min(size, cmp.Or(c.taskMemory()/part, size)) }

func (c *Config) taskCache() int64 {
	return cmp.Or(c.TaskCacheBytes, c.atMost(maxTaskCacheBytes, taskCachePart))
}

// SoftMemoryLimit returns the GOMEMLIMIT for a process that only runs this node: three times the memory budget,
// or else three quarters of the cgroup's or host's memory. It returns 0 if neither is known.
func (c *Config) SoftMemoryLimit() int64 { return softLimitFactor * c.taskMemory() }

// logRetainPart divides the disk budget into the log entries that the task shards keep for lagging peers.
const logRetainPart = 32

// Values of [Config.DiskPolicy].
const (
	DiskRefuse = "refuse"
	DiskPrune  = "prune"
)

// Disk space is freed in whole files and after a state checkpoint, so a disk budget limits the sizes of both.
const (
	filePart           = 256
	maxLogFileBytes    = 16 << 20
	maxJournalBytes    = 64 << 20
	checkpointDiskPart = 32
	maxCheckpointBytes = 32 << 20
	// minCheckpointBytes of log are worth a state checkpoint, which writes over 100 KB to the device.
	minCheckpointBytes = 512 << 10
)

func (c *Config) validateMemory(bad func(format string, args ...any)) {
	if b := c.MemoryBudgetBytes; int64(int(b)) != b {
		bad("memory budget %d: want less than 2 GiB on a 32-bit platform", b)
	}
	if c.TaskCacheBytes < 0 {
		bad("task cache %d: want a positive size, or 0 for the default", c.TaskCacheBytes)
	}
	if c.MemoryBudgetBytes != 0 && c.MemoryBudgetBytes < MinMemoryBudget {
		bad("memory budget %d: want at least %d bytes, or 0 for the default sizes", c.MemoryBudgetBytes, int64(MinMemoryBudget))
	}
}

func (c *Config) validateDisk(bad func(format string, args ...any)) {
	if c.DiskBudgetBytes != 0 && c.DiskBudgetBytes < MinDiskBudget && !c.hooks.AnyDiskBudget {
		bad("disk budget %d: want at least %d bytes, or 0 for no limit", c.DiskBudgetBytes, int64(MinDiskBudget))
	}
	switch {
	case c.DiskPolicy == "" || c.DiskPolicy == DiskRefuse:
	case c.DiskPolicy != DiskPrune:
		bad("disk policy %q: want %s or %s", c.DiskPolicy, DiskRefuse, DiskPrune)
	case c.DiskBudgetBytes == 0 && c.DiskReserveBytes < 0:
		bad("disk policy prune has no limit to keep: set a disk budget or a disk reserve")
	case c.AuditLevel == audit.AuditLog && !audit.Inside(c.DataDir, c.ArchiveDir):
		bad("disk policy prune cannot write archives to %s at audit level log: use audit level hash, or the default archive directory", c.ArchiveDir)
	}
}

// storeBudget applies the disk and memory budgets to the raft store's configuration.
func (c *Config) storeBudget(s *raftstore.Config, shards uint32) {
	s.DiskReserveBytes, s.DiskBudgetBytes = c.DiskReserveBytes, c.DiskBudgetBytes
	s.KeepSpares = c.SelfRescue
	s.MaxCommandBytes = c.commandBytes()
	s.LogRetainBytes = c.DiskBudgetBytes / logRetainPart / int64(max(shards, 2)-1)
	s.CheckpointMinBytes, s.CheckpointBytes = minCheckpointBytes, c.atMost(maxCheckpointBytes, checkpointPart)
	if b := c.MemoryBudgetBytes; b != 0 {
		s.CheckpointBytes = b / checkpointPart
	}
	if d := c.DiskBudgetBytes; d != 0 {
		s.LogSegmentBytes, s.JournalSegmentBytes = min(d/filePart, maxLogFileBytes), min(d/filePart, maxJournalBytes)
		s.CheckpointBytes = min(s.CheckpointBytes, d/checkpointDiskPart)
	} else if c.DiskPolicy == DiskPrune { // the disk may be small
		s.LogSegmentBytes, s.JournalSegmentBytes = maxLogFileBytes/4, maxLogFileBytes/4
	}
	b := c.MemoryBudgetBytes
	if b == 0 {
		return
	}
	s.CacheBytes = b / cachePart
	s.MailboxBytes = max(int(b/mailboxPart)/int(shards), s.MaxCommandBytes)
	s.Engines = 1
}

// Size limits of a command. A large command gets its own log entry and must fit in a 16 MiB peer
// frame.
const (
	minCommandBytes   = 4 << 20 // four payloads of the default size
	commandSlackBytes = 1 << 20
)

// commandBytes returns the maximum size of a command. That size fits a task's input and context, plus
// metadata such as the description, names, snapshot and hooks.
func (c *Config) commandBytes() int {
	return max(minCommandBytes, 2*c.MaxPayloadBytes+commandSlackBytes)
}

func (c *Config) peerBudget(p *peer.Config) {
	if c.MemoryBudgetBytes != 0 {
		p.MaxFrameBytes = 16 << 20 // the default; must be the same on all nodes
		p.MaxQueueBytes = 2 * p.MaxFrameBytes
	}
}

// minArrivingBytes fits the largest batch that a node without a memory budget accepts.
const minArrivingBytes = 80 << 20

func (c *Config) apiBudget(w *web.Config, s *streaming.Config) {
	g, arriving := limiter.Config{}, max(c.atMost(limiter.MaxInFlightBytes, arrivingPart), minArrivingBytes)
	if b := c.MemoryBudgetBytes; b != 0 {
		w.MaxBatchBytes = max(int(b/bodyPart), 2*c.MaxPayloadBytes+bodySlackBytes)
		g.InAll = int(b / streamBytes)
		s.MaxMessageBytes = min(2*c.MaxPayloadBytes+messageSlackBytes, streaming.MaxMessageBytes)
		arriving = max(b/arrivingPart, int64(2*max(w.MaxBatchBytes, s.MaxMessageBytes)))
	}
	w.Bytes = limiter.NewBytes(arriving)
	s.Bytes = w.Bytes
	w.Gate = limiter.New(g)
	s.Gate = w.Gate
}

// connections returns the limit on open API connections; 0 selects package limiter's default.
func (c *Config) connections() int { return int(c.MemoryBudgetBytes / connBytes) }

// messageSlackBytes is the headroom in a stream message beyond one task's two payloads. A client
// may batch up to 1 MiB of other tasks or results with that task.
const messageSlackBytes = 2 << 20

// bodySlackBytes is the headroom in an HTTP body beyond its payloads.
const bodySlackBytes = 64 << 10

// BacklogBytes returns the approximate memory of the index of the tasks that wait on this node's disk. That part of
// the heap produces no garbage, so a program may lower GOGC as it grows.
func (n *Node) BacklogBytes() int64 {
	if c := n.core.Load(); c != nil {
		return c.BacklogBytes()
	}
	return 0
}
