package route

import (
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node/internal/clock"
	"github.com/quorate/quorate/node/internal/testhook"
)

// Settings are what a member's rooms know of the node's configuration; each
// field is explained at [Config].
type Settings struct {
	FS         vfs.FS
	DataDir    string
	ArchiveDir string
	Logger     *slog.Logger
	Now        func() time.Time // steady
	Clock      *clock.Clock     // the ledger's
	Version    string
	Secret     []byte // of the cluster, for what callers bring back; nil: it has none

	AgentInterval      time.Duration
	RepairAfter        time.Duration
	EffectKeyRetention time.Duration
	TaskRetention      time.Duration
	SampleLeases       int // negative: none
	MemoryBudgetBytes  int64
	Ruled              bool // by a Policy
	Unhashed           bool // audit records are kept only

	HealthyFor time.Duration
	PingAfter  time.Duration
	Dial       testhook.Dial      // tests only
	Reads      func() uint8       // tests only
	Archives   func(string) error // tests only: may fail archiving between two steps
}
