package budget

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Cluster is a node's access to the control shard.
type Cluster interface {
	// Now returns the ledger time in milliseconds.
	Now() int64
	// View reads the local replica.
	View(func(*control.Control))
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
	FS      vfs.FS
	Dir     string // directory of the journal
	Logger  *slog.Logger
}

// Keeper holds a node's budget shares and its unrecorded calls.
type Keeper struct {
	Config
	wake     chan struct{}   // capacity 1: Run may have something to send
	caughtUp atomic.Bool     // the replica has been current since the process started
	running  map[string]bool // unfinished tasks, which Sweep skips until it has examined all others

	mu        sync.Mutex
	budgets   []*control.Budget   // sorted by name; replaced, never modified
	revision  uint64              // counts the changes of budgets
	shares    map[shareKey]*share // except those of customers
	customers customerShares
	hot       map[shareKey]*share // shares that Run examines at every wake-up
	serial    uint64              // the last call ID

	journal      *journal // nil until the first use
	journalState          // without the calls of sending
	sending      *batch   // nil if no batch awaits its outcome

	restart   control.Restart // how to end the previous process's shares; NoRestart once that is done
	verified  bool            // the journal was compared with the ledger
	recovered int             // leading entries of finished that come from the previous process
	drained   route.Notifier  // nothing is left to send
	closing   bool            // keep no spare shares
}

// New returns a Keeper. It touches no file until it is used.
func New(cfg Config) *Keeper {
	return &Keeper{Config: cfg, wake: make(chan struct{}, 1), shares: map[shareKey]*share{}, hot: map[shareKey]*share{},
		customers: customerShares{byKey: map[shareKey]*share{}}, running: map[string]bool{}}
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
	k.Wake() // Run refreshes the customers' shares for which calls wait
}

func (k *Keeper) loadBudgets() { k.Cluster.View(func(c *control.Control) { k.budgets = c.Budgets() }) }

// Wake prompts [Keeper.Run]. Call it after each change of the accounts in the local replica.
func (k *Keeper) Wake() { route.Wake(k.wake) }

// Flush records all finished calls and returns the unused shares, unless ctx ends first. Call it at shutdown.
func (k *Keeper) Flush(ctx context.Context) {
	k.mu.Lock()
	k.closing = true
	empty, drained := len(k.finished)+k.countShares() == 0 && k.sending == nil, k.drained.Next()
	k.mu.Unlock()
	if !empty {
		k.Wake()
		select {
		case <-drained:
		case <-ctx.Done():
		}
	}
}
