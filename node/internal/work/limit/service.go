package limit

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	compareInterval  = 2 * time.Second       // between comparisons of a home shard's figures with the control shard's
	minTimerInterval = 10 * time.Millisecond // between two rounds of the timer, each of which may write log entries
	maxTimerInterval = time.Second           // while work is pending; bounds the delay after a jump of ledger time
)

// Service stores limits and drives the home shards that this node leads.
type Service struct {
	r      *route.Router
	fleets *fleet.Service
	stored resource.Kind[record]

	// Timer has capacity 1. Signal it when a home shard has work sooner than before, or this node starts to lead one.
	Timer chan struct{}
}

// New returns the service of r's node.
func New(r *route.Router, store *resource.Store, fleets *fleet.Service) *Service {
	s := &Service{r: r, fleets: fleets, stored: resource.NewKind[record](store, resourceKind), Timer: make(chan struct{}, 1)}
	route.Handle(r, route.MethodLimitUsage, s.usageHere)
	r.Counters.Registry.MustRegister(collector{s})
	return s
}

// Run starts the timer and the comparison of figures.
func (s *Service) Run() {
	s.r.Loop(s.timerLoop)
	s.r.Loop(func() { s.r.Every(compareInterval, s.repairFigures) })
}

// led iterates over the task shards that this node leads.
func (s *Service) led(yield func(uint32, *route.TaskMachine) bool) {
	for shard, r := range *s.r.Replicas.Of.Load() {
		if leader, _ := s.r.Leaders.Of(shard); leader == s.r.ID.RaftID && !yield(shard, r.Machine) {
			return
		}
	}
}

// timerLoop proposes LimitsDue on each shard that this node leads, when the shard has work.
func (s *Service) timerLoop() {
	t := time.NewTimer(maxTimerInterval)
	defer t.Stop()
	for {
		select {
		case <-s.r.Ctx.Done():
			return
		case <-s.Timer:
		case <-t.C:
		}
		next := int64(0)
		for shard, m := range s.led {
			if due := m.Limits.Due.Load(); due != 0 && due <= s.r.LedgerMillis() {
				s.commit(shard, []ledger.Command{&task.LimitsDue{}})
			}
			if due := m.Limits.Due.Load(); due != 0 && (next == 0 || due < next) {
				next = due
			}
		}
		if next != 0 {
			t.Reset(min(time.Duration(max(next-s.r.LedgerMillis(), 0))*time.Millisecond, maxTimerInterval))
		}
		route.Sleep(s.r.Ctx, minTimerInterval)
	}
}

// commit applies commands to a shard that this node leads. It ignores failures, because its callers run again.
func (s *Service) commit(shard uint32, cmds []ledger.Command) {
	ctx, cancel := s.r.WithPeerTimeout(s.r.Ctx, route.AttemptTimeout)
	defer cancel()
	s.r.DoLocal(ctx, shard, cmds)
}

// repairBatch is the most limits that one comparison repairs in a shard.
const repairBatch = 1024

// repairFigures corrects the figures of the home shards that this node leads. If this node's control replica
// is out of date, the home shard rejects the commands.
func (s *Service) repairFigures() {
	if s.r.FormatOf(spec.ControlShard) < ledger.Format3 {
		return
	}
	var all []*control.Resource
	var asOf uint64
	s.r.Control.View(func(c *control.Control) { all, asOf = c.Resources(resourceKind), c.Head().Seq })
	for shard, m := range s.led {
		want := map[task.LimitName]task.LimitRule{}
		for _, x := range all {
			if name := (task.LimitName{Fleet: x.Fleet, Name: x.Name}); s.r.LimitShard(name) == shard {
				want[name] = ruleOf(x)
			}
		}
		m.View(func(t *task.Tasks) {
			t.Limits(func(name task.LimitName, rule task.LimitRule, _ task.LimitUsage) {
				if wanted, exists := want[name]; wanted == rule {
					delete(want, name)
				} else if !exists {
					want[name] = task.LimitRule{}
				}
			})
		})
		var cmds []ledger.Command
		for name, rule := range want {
			cmds = append(cmds, &task.LimitPut{LimitName: name, Rule: rule, AsOf: asOf})
		}
		if len(cmds) > 0 {
			s.commit(shard, cmds[:min(len(cmds), repairBatch)])
		}
	}
}
