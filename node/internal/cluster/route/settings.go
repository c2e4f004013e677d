package route

import (
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node/internal/cluster/clock"
	"github.com/quorate/quorate/node/internal/cluster/timing"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Settings is the part of the node configuration that a member's services use. The fields are
// documented on node.Config.
type Settings struct {
	FS         vfs.FS
	DataDir    string
	ArchiveDir string
	Logger     *slog.Logger
	Now        func() time.Time // monotonic clock
	Clock      *clock.Clock     // ledger time
	Version    string
	Secret     []byte // cluster secret that protects cursors; nil if there is none

	Timing             timing.Timing
	AgentInterval      time.Duration
	RepairAfter        time.Duration
	EffectKeyRetention time.Duration
	TaskRetention      time.Duration
	SampleLeases       int // negative disables sampling
	TallyInterval      time.Duration
	MemoryBudgetBytes  int64
	TaskMemoryBytes    int64 // for unfinished tasks: the memory budget, or else a share of the host; 0: unlimited
	TaskCacheBytes     int64 // per shard
	PruneDisk          bool  // the disk policy is prune
	HasPolicy          bool  // a Policy is configured
	Unhashed           bool  // audit records are stored but not hashed

	DefaultRetention bool // the operator has not set TaskRetention, so dead letters stay longer

	DeadLetterRetention time.Duration // 0: unset; negative: forever

	Sampler *spec.Sampler // nil if the node exports no spans

	HealthyFor time.Duration
	PingAfter  time.Duration
	Dial       testhook.Dial      // tests only
	Zone       string             // empty: none
	HoldFormat uint8              // 0: no hold
	Reads      func() uint8       // tests only
	Archives   func(string) error // tests only: injects failures between archiving steps

	Thresholds testhook.Thresholds // tests only
}
