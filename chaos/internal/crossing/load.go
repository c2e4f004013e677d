package crossing

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// The settings that a load expects of its link and its clusters.
const (
	Take    = "count:*,dose:*"
	Send    = "store:*,pay:*"
	Effects = "dose:*,pay:*" // both clusters approve them automatically
	Pool    = "hq"           // the hub's fleet that serves uploads
)

// retries outlast the faults of any run.
const retries = 20

// Direction is the way that a task crosses the link.
type Direction int

// The directions.
const (
	Down Direction = iota // from the hub to the site
	Up
)

// Directions lists both directions.
var Directions = []Direction{Down, Up}

// actions returns the actions of a direction's ordinary tasks and effects.
func (d Direction) actions() (ordinary, effect string) {
	if d == Down {
		return "count", "dose"
	}
	return "store", "pay"
}

// End is one of a link's two clusters.
type End struct {
	Client *client.Client
	Fleet  string
	Faults Faults
}

// Load is a set of tasks with their workers. It is safe for concurrent use.
type Load struct {
	name      string
	hub, site *End

	mu     sync.Mutex // guards the fields below, and the jobs
	jobs   map[string]*job
	strays []string // keys that ran, but were never submitted
}

// job is what is known about one task.
type job struct {
	Batch
	key, id   string
	spec      api.TaskSpec
	effect    bool
	cancelled bool
	runs      []run
	verified  int
	seen      api.Task // at its origin
	lost      bool     // its origin did not list it
}

// New returns an empty load. The name is the target of its tasks.
func New(name string, hub, site *End) *Load {
	return &Load{name: name, hub: hub, site: site, jobs: map[string]*job{}}
}

func (l *Load) ends(d Direction) (origin, receiver *End) {
	if d == Down {
		return l.hub, l.site
	}
	return l.site, l.hub
}

// Batch describes tasks that are submitted together.
type Batch struct {
	Direction         Direction
	Ordinary, Effects int // how many
	NoRetries         bool
	Lease, Deadline   time.Duration
	InputBytes        int
	Priority          string
	// Want is the state in which the tasks must end. If it is not "completed", they must not run. By default they
	// complete, unless they are cancelled or have a deadline.
	Want string
	// Lost submits the direction's earlier tasks again instead of new ones, because a restore of their origin has lost them.
	Lost bool
	// Verifications counts the runs of the effects' verifiers, unless it is nil.
	Verifications *atomic.Int64
}

// input is the input of every task.
type input struct {
	Key     string `json:"key"`
	Padding string `json:"padding,omitempty"`
}

// Submit submits a batch, and returns its keys. It repeats the request until it is acknowledged or ctx ends.
func (l *Load) Submit(ctx context.Context, b Batch) (keys []string, _ error) {
	if b.Lost {
		return nil, l.resubmit(ctx, b.Direction)
	}
	var specs []api.TaskSpec
	for i := range b.Ordinary + b.Effects {
		spec := l.add(b, i >= b.Ordinary)
		specs = append(specs, spec)
		keys = append(keys, spec.IdempotencyKey)
	}
	return keys, l.submit(ctx, b.Direction, specs)
}

func (l *Load) resubmit(ctx context.Context, d Direction) error {
	l.Forget(d)
	var specs []api.TaskSpec
	for _, j := range l.unfinished(d) {
		specs = append(specs, j.spec)
	}
	return l.submit(ctx, d, specs)
}

func (l *Load) submit(ctx context.Context, d Direction, specs []api.TaskSpec) error {
	origin, _ := l.ends(d)
	return Retry(ctx, func() error {
		verdicts, err := origin.Client.SubmitBatch(ctx, specs)
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, v := range verdicts {
			if v.Error != nil {
				err = v.Error
				continue
			}
			l.jobs[specs[i].IdempotencyKey].id = v.TaskID
		}
		return err
	})
}

// add records a new job, and returns its task.
func (l *Load) add(b Batch, effect bool) api.TaskSpec {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := fmt.Sprintf("%s.%d", l.name, len(l.jobs))
	origin, _ := l.ends(b.Direction)
	spec := api.TaskSpec{FleetID: origin.Fleet, Target: l.name, IdempotencyKey: key, LeaseSeconds: b.Lease.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(retries)}}
	spec.Input, _ = json.Marshal(input{Key: key, Padding: RandomText(b.InputBytes)}) // cannot fail
	ordinaryAction, effectAction := b.Direction.actions()
	spec.Action = ordinaryAction
	spec.Priority = b.Priority
	if effect {
		spec.Action = effectAction
		spec.Guarantee = "exactly_once"
		spec.Verify = fmt.Appendf(nil, `{"action":"%s.verify"}`, effectAction)
	}
	if b.NoRetries {
		spec.RetryPolicy.MaxRetries = new(0)
	}
	if b.Deadline > 0 {
		spec.Deadline = new(time.Now().Add(b.Deadline))
	}
	l.jobs[key] = &job{Batch: b, key: key, spec: spec, effect: effect}
	return spec
}

// RandomText returns text that compresses badly.
func RandomText(size int) string {
	random := make([]byte, size*3/4)
	_, _ = rand.Read(random) // never fails
	return base64.RawStdEncoding.EncodeToString(random)
}

// Cancel cancels acknowledged tasks at their origin.
func (l *Load) Cancel(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		l.mu.Lock()
		j := l.jobs[key]
		j.cancelled = true
		id := j.id
		l.mu.Unlock()
		origin, _ := l.ends(j.Direction)
		err := Retry(ctx, func() error {
			_, err := origin.Client.Cancel(ctx, id, "a change of plan")
			if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusConflict { // it has ended
				return nil
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("cancel %s: %w", key, err)
		}
	}
	return nil
}

// retryInterval is the pause of [Retry].
const retryInterval = 300 * time.Millisecond

// Retry calls try until it succeeds. When ctx ends, it returns the last error that the end of ctx did not cause.
func Retry(ctx context.Context, try func() error) (last error) {
	for {
		err := try()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return last
		case <-time.After(retryInterval):
		}
	}
}

// tasks returns the load's tasks in a cluster, by key.
func (l *Load) tasks(ctx context.Context, at *End) (map[string]api.Task, error) {
	found := map[string]api.Task{}
	filter := api.TaskFilter{FleetID: at.Fleet, Target: l.name, Limit: api.MaxPage}
	for {
		page, err := at.Client.Tasks(ctx, filter)
		if err != nil {
			return nil, err
		}
		for _, t := range page.Tasks {
			found[t.IdempotencyKey] = t
		}
		if filter.Cursor = page.NextCursor; filter.Cursor == "" {
			return found, nil
		}
	}
}

// Copied returns an error unless every task has a copy.
func (l *Load) Copied(ctx context.Context) error {
	return l.eachCopy(ctx, func(t *api.Task) bool { return t.TaskID != "" })
}

// CopiesEnded returns an error unless every task has a copy that has ended.
func (l *Load) CopiesEnded(ctx context.Context) error {
	return l.eachCopy(ctx, func(t *api.Task) bool { return t.CompletedAt != nil })
}

func (l *Load) eachCopy(ctx context.Context, ok func(*api.Task) bool) error {
	for _, d := range Directions {
		open := l.unfinished(d)
		if len(open) == 0 {
			continue
		}
		_, receiver := l.ends(d)
		copies, err := l.tasks(ctx, receiver)
		if err != nil {
			return err
		}
		for _, j := range open {
			if t := copies[j.key]; !ok(&t) {
				return fmt.Errorf("the copy of %s is %s", j.key, describe(&t))
			}
		}
	}
	return nil
}

// unfinished returns the jobs whose end has not been seen.
func (l *Load) unfinished(d Direction) (list []*job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.jobs {
		if j.Direction == d && j.seen.CompletedAt == nil {
			list = append(list, j)
		}
	}
	return list
}

// Collect reads the unfinished tasks at their origins, and returns how many are still open. Call it before
// retention deletes those that have ended.
func (l *Load) Collect(ctx context.Context) (open int, _ error) {
	for _, d := range Directions {
		jobs := l.unfinished(d)
		if len(jobs) == 0 {
			continue
		}
		origin, _ := l.ends(d)
		originals, err := l.tasks(ctx, origin)
		if err != nil {
			return 0, err
		}
		l.mu.Lock()
		for _, j := range jobs {
			j.seen = originals[j.key]
			j.lost = j.id != "" && j.seen.TaskID != j.id
			if j.seen.CompletedAt == nil {
				open++
			}
		}
		l.mu.Unlock()
	}
	return open, nil
}

// Finished returns an error unless every task has ended at its origin.
func (l *Load) Finished(ctx context.Context) error {
	open, err := l.Collect(ctx)
	if err == nil && open > 0 {
		err = fmt.Errorf("%d tasks of %s are open", open, l.name)
	}
	return err
}

// Forget discards the outcomes of a direction, because its origin was restored and must reach them again.
func (l *Load) Forget(d Direction) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.jobs {
		if j.Direction == d {
			j.seen = api.Task{}
		}
	}
}

// Idle returns an error if the fleet has an open task, such as a carrier.
func (e *End) Idle(ctx context.Context) error {
	open := strings.Fields("submitted awaiting_approval ready assigned running unknown rolling_back")
	page, err := e.Client.Tasks(ctx, api.TaskFilter{FleetID: e.Fleet, States: open, Limit: 1})
	if err == nil && len(page.Tasks) > 0 {
		t := &page.Tasks[0]
		err = fmt.Errorf("in the fleet %s, %s:%s with the key %s is %s", e.Fleet, t.Action, t.Target, t.IdempotencyKey, describe(t))
	}
	return err
}

func describe(t *api.Task) string {
	if t.TaskID == "" {
		return "missing"
	}
	return fmt.Sprintf("%s (task %s, %d attempts, error %q)", t.State, t.TaskID, t.Attempts, t.LastError)
}
