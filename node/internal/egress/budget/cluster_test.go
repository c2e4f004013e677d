package budget

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// testCluster is a control shard with three nodes, in virtual time.
type testCluster struct {
	t     *testing.T
	nodes [3]atomic.Pointer[testNode]
	lossy atomic.Bool // requests and responses are sometimes lost, and requests sometimes arrive late
	wg    sync.WaitGroup

	mu       sync.RWMutex
	control  *ledger.Control
	index    uint64
	recorded int // calls in the audit log
}

// testNode is one process of a node.
type testNode struct {
	*Keeper
	c    *testCluster
	ctx  context.Context
	kill context.CancelFunc
}

var errLost = errors.New("lost")

func runCluster(t *testing.T, format uint8, test func(*testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		advance(23 * time.Hour) // an hour before the daily reset
		c := &testCluster{t: t, control: ledger.NewControl(nil, func([]byte) {})}
		c.apply(&ledger.Format{Version: format})
		c.apply(&ledger.ClusterInit{Name: "q", Shards: 2, Members: []ledger.Node{{RaftID: 1, NodeID: "n1"}, {RaftID: 2, NodeID: "n2"}, {RaftID: 3, NodeID: "n3"}}})
		for i := range c.nodes {
			c.start(i, vfs.NewMem())
		}
		defer func() {
			for i := range c.nodes {
				c.node(i).kill()
			}
			c.wg.Wait()
		}()
		test(c)
	})
}

func advance(d time.Duration) { time.Sleep(d) } // virtual time

func (c *testCluster) node(i int) *testNode { return c.nodes[i].Load() }

func (c *testCluster) start(i int, fs vfs.FS) {
	n := &testNode{c: c}
	n.ctx, n.kill = context.WithCancel(context.Background())
	n.Keeper = New(Config{Node: uint64(i + 1), Cluster: n, FS: fs, Logger: slog.New(slog.DiscardHandler)})
	c.nodes[i].Store(n)
	n.BudgetsChanged()
	c.wg.Go(func() { n.Run(n.ctx) })
}

// copyDisk returns a copy of a node's disk. If kill is set, the node does nothing after the copy.
func (c *testCluster) copyDisk(i int, kill bool) vfs.FS {
	n, fs := c.node(i), vfs.NewMem()
	n.mu.Lock()
	defer n.mu.Unlock()
	if kill {
		n.kill()
	}
	_ = vfs.CopyAcrossFS(n.FS, JournalName, fs, JournalName) // there may be no journal yet
	return fs
}

func (c *testCluster) apply(command ledger.Command) ledger.Outcome {
	c.mu.Lock()
	c.index++
	o, _ := c.control.Apply(ledger.At{Index: c.index, TimeMillis: time.Now().UnixMilli()}, command.Append(nil), nil)
	if s, ok := command.(*ledger.Spending); ok && !o.Replayed {
		c.recorded += len(s.Calls)
	}
	c.mu.Unlock()
	for i := range c.nodes {
		if n := c.node(i); n != nil {
			n.Wake()
		}
	}
	return o
}

func (c *testCluster) setLimit(m ledger.Meter, limit uint64) {
	b := ledger.Budget{Name: "b"}
	if b.SetLimit(m, limit); int(m) < ledger.NumMeters {
		c.apply(&ledger.BudgetPut{Budget: b})
	} else {
		c.apply(&ledger.BudgetPutExtended{Budget: b})
	}
	for i := range c.nodes {
		c.node(i).BudgetsChanged()
	}
}

func (c *testCluster) account(m ledger.Meter) ledger.Account {
	c.mu.RLock()
	defer c.mu.RUnlock()
	now := time.Now().UnixMilli()
	return c.control.Account(ledger.AccountID{Budget: "b", Meter: m}, m.Window(now), now)
}

func (c *testCluster) counts() (entries uint64, calls int) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.index, c.recorded
}

func (n *testNode) Now() int64 { return time.Now().UnixMilli() }

func (n *testNode) View(see func(*ledger.Control)) {
	n.c.mu.RLock()
	defer n.c.mu.RUnlock()
	see(n.c.control)
}

func (n *testNode) Propose(_ context.Context, commands []ledger.Command) (outcomes []ledger.Outcome, err error) {
	if n.ctx.Err() != nil {
		return nil, errLost
	}
	lossy := n.c.lossy.Load()
	if lossy && rand.N(8) == 0 {
		n.c.wg.Go(func() {
			advance(rand.N(time.Second))
			n.c.apply(commands[0])
		})
		return nil, errLost
	}
	advance(time.Millisecond)
	for _, x := range commands {
		outcomes = append(outcomes, n.c.apply(x))
	}
	if advance(time.Millisecond); lossy && rand.N(8) == 0 {
		return nil, errLost
	}
	return outcomes, nil
}

func (n *testNode) CatchUp(context.Context) error { return n.ctx.Err() }
func (n *testNode) Fresh(context.Context) error   { return n.ctx.Err() }
func (n *testNode) Reachable(node uint64) bool    { return n.c.node(int(node-1)).ctx.Err() == nil }

// origin makes calls, and keeps the bill for those that a node admitted.
type origin struct {
	model        string
	customer     string
	quote, cost  uint64 // tokens
	takes        time.Duration
	calls        atomic.Int64
	open, widest atomic.Int64
}

// call returns "", or the code of the error that rejected the call.
func (o *origin) call(n *testNode) string {
	t, err := n.Admit(n.ctx, Request{Tokens: o.quote, Call: ledger.Call{Credential: "k", Model: o.model, Customer: o.customer, Out: o.quote}})
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code
	} else if err != nil || n.ctx.Err() != nil {
		return "unavailable"
	}
	o.calls.Add(1)
	for open, widest := o.open.Add(1), o.widest.Load(); open > widest && !o.widest.CompareAndSwap(widest, open); {
		widest = o.widest.Load()
	}
	advance(o.takes)
	o.open.Add(-1)
	record := t.Call
	record.Status, record.Out = 200, o.cost
	n.Settle(t, record, "")
	return ""
}

// burst makes parallel calls, spread over the first nodes, and counts their results.
func (o *origin) burst(c *testCluster, calls, nodes int) map[string]int {
	results := make(chan string)
	for i := range calls {
		go func() { results <- o.call(c.node(i % nodes)) }()
	}
	counts := map[string]int{}
	for range calls {
		counts[<-results]++
	}
	return counts
}
