package schedule

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/work/schedule/cron"
)

const (
	// clockPoll is the longest sleep of a runner that has schedules. Timers do not notice a jump of the clock.
	clockPoll = time.Second
	// retryPause is the wait after a failure, and between looks at a task that blocks a catch-up.
	retryPause = 250 * time.Millisecond
	// reloadPause coalesces changes of the definitions, because each reload visits all of them.
	// It grows by reloadPauseEach for each schedule, so that reloads take a small share of the time.
	reloadPause     = 20 * time.Millisecond
	reloadPauseEach = 50 * time.Microsecond
	// maxBatch is the number of schedules that advance in one commit.
	maxBatch = 512
)

// runner runs the schedules of one task shard while this node leads it. One goroutine owns it.
type runner struct {
	*Service
	shard uint32
	term  uint64

	loaded uint64 // the count of Service.changes that jobs reflects
	jobs   map[id]*job
	sweep  bool  // the shard may have cursors of deleted schedules
	last   int64 // the clock at the previous round, in Unix milliseconds
}

// job is a schedule and its place in the runner's agenda.
type job struct {
	*schedule
	wake int64 // when to plan it next, in Unix milliseconds

	// When the latest submission returned, in Unix seconds. The cursor cannot record that its own commit was slow.
	submitted int64

	// The time whose task was last rejected for lack of capacity, and when that first happened.
	refused, refusedSince int64
}

func (r *runner) run() {
	for r.Ctx.Err() == nil {
		leader, elected := r.Leaders.Of(r.shard)
		var changed <-chan struct{}
		var alarm <-chan time.Time
		if leader != r.ID.RaftID {
			r.jobs, r.term = nil, 0
		} else {
			changed = r.changed.Next()
			if d, ok := r.round(); ok {
				alarm = time.After(d)
			}
		}
		select {
		case <-r.Ctx.Done():
		case <-elected:
		case <-alarm:
		case <-changed:
			select {
			case <-r.Ctx.Done():
			case <-alarm:
			case <-time.After(reloadPause + time.Duration(len(r.jobs))*reloadPauseEach):
			}
		}
	}
}

// round advances the schedules that are due, and returns how long to sleep. It returns false if there is nothing to wait for.
func (r *runner) round() (time.Duration, bool) {
	term, m := r.LedHere()[r.shard], r.TaskShard(r.shard)
	if term == 0 || m == nil {
		return retryPause, true
	}
	if fleet.ClusterPaused(r.Router) {
		return retryPause, true
	}
	if term != r.term {
		r.term, r.jobs, r.sweep = term, nil, true
	}
	r.reload()
	now := r.Cfg.Clock.Calendar().UnixMilli()
	if now < r.last-clockPoll.Milliseconds() { // the clock was set back, perhaps into a hole
		for _, j := range r.jobs {
			j.wake = 0
		}
	}
	r.last = now
	r.sweep = r.sweep && len(r.orphans(m)) > 0
	if r.sweep || r.earliest() <= now {
		due := r.due(now)
		if r.AwaitControl(r.Ctx) != nil {
			return retryPause, true
		}
		r.reload()
		// A definition that has changed meanwhile may be newer than now, so it waits for the next round.
		due = slices.DeleteFunc(due, func(j *job) bool { return r.jobs[j.id] != j })
		for batch := range slices.Chunk(due, maxBatch) {
			r.advance(m, batch, now)
		}
		if r.sweep {
			r.deleteOrphans(m)
			return retryPause / 4, true
		}
	}
	wait := min(r.earliest()-r.Cfg.Clock.Calendar().UnixMilli(), clockPoll.Milliseconds())
	return time.Duration(max(wait, 0)) * time.Millisecond, len(r.jobs) > 0
}

// reload brings jobs up to date with the local control replica. A job whose definition has changed is due.
func (r *runner) reload() {
	changes := r.changes.Load()
	if r.jobs != nil && changes == r.loaded {
		return
	}
	jobs, kept := make(map[id]*job, len(r.jobs)), 0
	for _, x := range r.stored() {
		key := id{x.Fleet, x.Name}
		j := r.jobs[key]
		if j != nil {
			kept++
		} else if key.shard(&r.Limits) != r.shard {
			continue
		}
		if j == nil || j.stored != x {
			s, e := decode(x)
			if j = (&job{schedule: s}); e != nil {
				r.Cfg.Logger.Error("cannot run a schedule", "layer", "L5", "fleet", x.Fleet, "schedule", x.Name, "error", e)
			}
		}
		jobs[key] = j
	}
	r.jobs, r.loaded, r.sweep = jobs, changes, r.sweep || kept < len(r.jobs)
}

// earliest returns the first wake-up time. Times are whole seconds, so rounds are too few to need a heap.
func (r *runner) earliest() int64 {
	first := int64(cron.Never)
	for _, j := range r.jobs {
		if j.times != nil {
			first = min(first, j.wake)
		}
	}
	return first
}

func (r *runner) due(now int64) (list []*job) {
	for _, j := range r.jobs {
		if j.times != nil && j.wake <= now {
			list = append(list, j)
		}
	}
	return list
}

// orphans returns the commands that delete the cursors without a definition.
func (r *runner) orphans(m *route.TaskMachine) (cmds []ledger.Command) {
	var cursors []*task.ScheduleCursor
	m.View(func(t *task.Tasks) { cursors = t.ScheduleCursors() })
	for _, c := range cursors {
		if r.jobs[id{c.Fleet, c.Name}] == nil {
			cmds = append(cmds, &task.ScheduleAdvance{ScheduleCursor: task.ScheduleCursor{Fleet: c.Fleet, Name: c.Name, Version: c.Version}, Term: r.term})
		}
	}
	return cmds
}

// deleteOrphans requires jobs that are current. The next round finds any cursor that remains.
func (r *runner) deleteOrphans(m *route.TaskMachine) {
	for batch := range slices.Chunk(r.orphans(m), maxBatch) {
		r.Do(r.Ctx, r.shard, batch)
	}
}
