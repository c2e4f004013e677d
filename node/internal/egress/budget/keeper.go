package budget

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/ledger"
)

// Cluster is a node's access to the control shard.
type Cluster interface {
	// Now returns the ledger time in milliseconds.
	Now() int64
	// View reads the local replica.
	View(func(*ledger.Control))
	// Propose commits commands. After an error, it returns no outcomes, and they may or may not be applied.
	Propose(context.Context, []ledger.Command) ([]ledger.Outcome, error)
	// CatchUp waits until the local replica has applied every acknowledged command.
	CatchUp(context.Context) error
	// Fresh is like CatchUp, but may rely on a recent catch-up.
	Fresh(context.Context) error
	// Reachable reports whether another node is connected.
	Reachable(node uint64) bool
}

// Config configures a [Keeper].
type Config struct {
	Node    uint64 // raft ID
	Cluster Cluster
	FS      vfs.FS // nil: the operating system's
	Dir     string // directory of the journal
	Logger  *slog.Logger
}

// Keeper holds a node's budget shares and its unrecorded calls.
type Keeper struct {
	Config
	wake     chan struct{} // capacity 1: Run may have something to send
	caughtUp atomic.Bool   // the replica has been current since the process started

	mu       sync.Mutex
	budgets  []*ledger.Budget // sorted by name; replaced, never modified
	revision uint64           // counts the changes of budgets
	shares   map[shareKey]*share
	hot      map[*share]bool // shares that Run examines at every wake-up
	history  map[callClass]*history
	serial   uint64 // the last call ID

	journal  *journal          // nil until the first use
	inFlight map[uint64]*entry // by call ID
	finished []*entry          // not yet in a batch, oldest first
	sending  *batch            // nil if no batch awaits its outcome
	number   uint64            // of the last batch

	restart   ledger.Restart  // how to end the previous process's shares; NoRestart once that is done
	verified  bool            // the journal was compared with the ledger
	recovered int             // leading entries of finished that come from the previous process
	resent    int             // leading entries of finished that were in the previous process's last batch; 0 once verified
	flushes   []chan struct{} // closed when nothing is left to send
	closing   bool            // keep no spare shares
}

// New returns a Keeper. It touches no file until it is used.
func New(cfg Config) *Keeper {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	return &Keeper{Config: cfg, wake: make(chan struct{}, 1), shares: map[shareKey]*share{}, hot: map[*share]bool{},
		history: map[callClass]*history{}, inFlight: map[uint64]*entry{}}
}

// BudgetsChanged applies the current limits to all shares. Call it after each change of the budgets
// in the local replica.
func (k *Keeper) BudgetsChanged() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.loadBudgets()
	k.revision++
	now := k.Cluster.Now()
	for _, s := range k.shares {
		k.refresh(s, now)
	}
	k.Wake()
}

func (k *Keeper) loadBudgets() { k.Cluster.View(func(c *ledger.Control) { k.budgets = c.Budgets() }) }

// Wake prompts [Keeper.Run]. Call it after each change of the accounts in the local replica.
func (k *Keeper) Wake() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Full reports whether too many calls wait to be recorded.
func (k *Keeper) Full() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.finished) >= maxUnrecorded
}

// Flush records all finished calls and returns the unused shares, unless ctx ends first. Call it at shutdown.
func (k *Keeper) Flush(ctx context.Context) {
	done := make(chan struct{})
	k.mu.Lock()
	if k.closing = true; len(k.finished)+len(k.shares) == 0 && k.sending == nil {
		close(done)
	} else {
		k.flushes = append(k.flushes, done)
	}
	k.mu.Unlock()
	k.Wake()
	select {
	case <-done:
	case <-ctx.Done():
	}
}
