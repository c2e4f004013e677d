package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

// Timeout limits each wait for the cluster to become healthy. It is long enough for a heavily loaded machine.
const Timeout = 2 * time.Minute

// failoverPoll is the polling interval during a failover. It is short because the demos report the time taken.
const failoverPoll = 10 * time.Millisecond

// Progress prints lines that start with the elapsed time. It is safe for concurrent use.
type Progress struct {
	Began time.Time
	mu    sync.Mutex // serializes writes to out
	out   io.Writer
}

// NewProgress returns a Progress that writes to out, or discards its lines if silent is true.
func NewProgress(out io.Writer, silent bool) *Progress {
	if silent {
		out = io.Discard
	}
	return &Progress{Began: time.Now(), out: out}
}

// Printf prints one line.
func (p *Progress) Printf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.out, "%6.1fs  %s\n", time.Since(p.Began).Seconds(), fmt.Sprintf(format, args...))
}

// Until calls the function done repeatedly until it returns true without an error. The argument what
// describes the awaited event in the timeout error.
func Until(ctx context.Context, what string, done func(context.Context) (bool, error)) error {
	return workload.Await(ctx, Timeout, func(ctx context.Context) error {
		if ok, err := done(ctx); !ok || err != nil {
			return errors.Join(fmt.Errorf("gave up waiting until %s", what), err)
		}
		return nil
	})
}

// Leader waits until a running node leads the shard, and returns that node.
func Leader(ctx context.Context, c *proc.Cluster, shard uint32) (n *proc.Node, err error) {
	err = Until(ctx, fmt.Sprintf("shard %d has a leader", shard), func(ctx context.Context) (bool, error) {
		leaders, err := c.Leaders(ctx)
		n = c.Node(leaders[shard])
		return n != nil && n.Running(), err
	})
	return n, err
}

// Failover describes a killed leader and how long its shards took to recover.
type Failover struct {
	Node   *proc.Node
	Shards []uint32 // shards that the node led, in ascending order
	At     time.Time
	Took   time.Duration // time until all those shards had a new leader
}

// KillLeader sends SIGKILL to the leader of a shard and waits for the failover.
func KillLeader(ctx context.Context, c *proc.Cluster, shard uint32) (f Failover, err error) {
	if f.Node, err = Leader(ctx, c, shard); err != nil {
		return f, err
	}
	leaders, err := c.Leaders(ctx)
	if err != nil {
		return f, err
	}
	f.Shards = slices.DeleteFunc(slices.Sorted(maps.Keys(leaders)), func(s uint32) bool { return leaders[s] != f.Node.ID })
	f.At = time.Now()
	f.Node.Kill()
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for slices.ContainsFunc(f.Shards, func(s uint32) bool { return leaders[s] == "" || leaders[s] == f.Node.ID }) {
		if !workload.Sleep(ctx, failoverPoll) {
			return f, errors.Join(fmt.Errorf("shards %v have no new leader: %w", f.Shards, ctx.Err()), err)
		}
		leaders, err = c.Leaders(ctx)
	}
	f.Took = time.Since(f.At)
	return f, nil
}

// Ledgers holds the result of verifying each node's ledger.
type Ledgers []api.LedgerVerification

// VerifyLedgers verifies every node's ledger, repeating until all ledger heads match. If they still differ
// after timeout, it returns the differing results so that the caller can report them.
func VerifyLedgers(ctx context.Context, nodes []wire.Client, timeout time.Duration) (found Ledgers, err error) {
	err = workload.Await(ctx, timeout, func(ctx context.Context) (err error) {
		now := make(Ledgers, len(nodes))
		for i, c := range nodes {
			if now[i], err = c.Verify(ctx); err != nil {
				return err
			}
		}
		if found = now; !found.Equal() {
			return errors.New("the ledgers differ")
		}
		return nil
	})
	if found == nil {
		return nil, fmt.Errorf("could not verify the ledgers within %v: %w", timeout, err)
	}
	return found, nil
}

// Equal reports whether all nodes have the same heads.
func (l Ledgers) Equal() bool {
	return !slices.ContainsFunc(l, func(v api.LedgerVerification) bool { return len(v.Heads) == 0 || !slices.Equal(v.Heads, l[0].Heads) })
}

// Valid reports whether every ledger passed verification.
func (l Ledgers) Valid() bool {
	return !slices.ContainsFunc(l, func(v api.LedgerVerification) bool { return !v.OK })
}

// Records returns the number of records on the first node.
func (l Ledgers) Records() (n uint64) {
	for _, h := range l[0].Heads {
		n += h.Size
	}
	return n
}
