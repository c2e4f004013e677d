package node

import (
	"github.com/quorate/quorate/node/internal/cluster/peer"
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

// logRetainPart divides the disk budget into the log entries that the task shards keep for lagging peers.
const logRetainPart = 32

// storeBudget applies the disk and memory budgets to the raft store's configuration.
func (c *Config) storeBudget(s *raftstore.Config, shards uint32) {
	s.DiskReserveBytes, s.DiskBudgetBytes = c.DiskReserveBytes, c.DiskBudgetBytes
	s.MaxCommandBytes = c.commandBytes()
	s.LogRetainBytes = c.DiskBudgetBytes / logRetainPart / int64(max(shards, 2)-1)
	b := c.MemoryBudgetBytes
	if b == 0 {
		return
	}
	s.CacheBytes = b / cachePart
	s.MailboxBytes = max(int(b/mailboxPart)/int(shards), s.MaxCommandBytes)
	s.CheckpointBytes = b / checkpointPart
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

func (c *Config) apiBudget(w *web.Config, s *streaming.Config) {
	g, arriving := limiter.Config{}, int64(0)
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
