package tasks

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/raftstore"
)

// pruning is an eviction that is driven by disk space instead of retention. Its methods do nothing on nil.
type pruning struct {
	ageMillis   int64
	need, freed int64 // bytes
	tasks       int
	err         error
}

func (p *pruning) done() bool { return p != nil && (p.freed >= p.need || p.err != nil) }

func (p *pruning) count(t *task.Task) {
	if p != nil {
		p.freed, p.tasks = p.freed+t.DiskBytes(), p.tasks+1
	}
}

func (p *pruning) fail(err error) {
	if p != nil {
		p.err = err
	}
}

// Prune evicts the tasks of a local replica that finished at least age ago, oldest first and whatever their retention,
// until their uncompressed size reaches need. It keeps the tasks that others still need and, since format 4, every key.
// The node need not lead the shard.
func (n *Tasks) Prune(shard uint32, age time.Duration, need int64) (tasks int, freed int64, err error) {
	m, now := n.TaskShard(shard), n.LedgerMillis()
	if m == nil {
		return 0, 0, nil
	}
	var oldest task.Page
	m.View(func(t *task.Tasks) {
		oldest, err = t.Scan(task.Query{Peek: true, Limit: 1, States: finishedStates})
	})
	if err != nil || len(oldest.Tasks) > 0 && oldest.Tasks[0].ID.Millis() >= now-age.Milliseconds() {
		return 0, 0, err
	}
	p := n.retentionPolicy()
	p.pruning = &pruning{ageMillis: age.Milliseconds(), need: need}
	for from := (ledger.TaskID{}); ; {
		if from = n.evictEnded(shard, p, now, from); from.IsZero() || p.pruning.done() || n.Ctx.Err() != nil {
			break
		}
	}
	if err = p.pruning.err; err == nil && p.pruning.tasks > 0 {
		err = n.WaitCaughtUp(n.Ctx, shard) // or the next scan would count the same tasks
	}
	return p.pruning.tasks, p.pruning.freed, err
}

// checkpointPoll is the interval at which awaitCheckpointStart looks at the shard.
const checkpointPoll = 10 * time.Millisecond

// awaitCheckpointStart paces evictions. An evicted task is in memory until the next state checkpoint, so a large
// eviction could otherwise exhaust the memory budget.
func (n *Tasks) awaitCheckpointStart(m *route.TaskMachine) {
	for waited := time.Duration(0); m.CheckpointNeed() == raftstore.NeedNow && waited < route.CallTimeout && n.Ctx.Err() == nil; waited += checkpointPoll {
		route.Sleep(n.Ctx, checkpointPoll)
	}
}
