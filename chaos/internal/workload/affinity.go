package workload

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Pools of the affinity workload. Their workers have one slot each.
const (
	poolChat  = "chat"
	poolSteal = "steal" // used only after the faults
)

// Modes of the affinity workload's tasks.
const (
	modeSmall  mode = "small"  // a small input and result
	modeText   mode = "text"   // a large, compressible input and result
	modeRandom mode = "random" // a large, incompressible input and result
	modeChild  mode = "child"  // a small task that has a parent and a wait, but no key
	modeBusy   mode = "busy"   // occupies its worker until the steal probe releases it
)

const (
	chatWorkers   = 3
	conversations = 2
	chatWork      = 50 * time.Millisecond
	affinityWait  = 200 * time.Millisecond
	stealAttempts = 5 // a leader change can lose a key's preferred agent, so one attempt is not enough
	// After allLargeRounds rounds, only one round in largeRoundEvery has large payloads, because the
	// final check reads all tasks into memory.
	allLargeRounds  = 40
	largeRoundEvery = 50
)

// Affinity is a workload of conversations with affinity keys, child tasks and large payloads. It
// needs neither tokens nor a target, so it also runs on an open cluster after a rolling upgrade.
type Affinity struct {
	w      *Workload // provides goroutine groups and helpers; admin and submitter are its only client
	lanes  laneCounters
	rounds atomic.Int64
	// unsupported is set if the nodes run a release without affinity. Tasks then have none.
	unsupported atomic.Bool
	release     atomic.Pointer[context.Context] // done when the current modeBusy task may finish

	mu    sync.Mutex
	large map[string]string // maps the ID of each large task to its key
}

// NewAffinity returns a workload that has not started. It immediately submits large tasks without
// affinity, which wait until Start. In a rolling upgrade, the old release therefore writes payloads
// that the new one must deliver.
func NewAffinity(ctx context.Context, cfg Config) (_ *Affinity, err error) {
	w := &Workload{cfg: cfg, log: cfg.Log, workers: newGroup(ctx), tasks: newGroup(ctx)}
	if w.admin, err = w.open(cfg.Client(clientHost)); err != nil {
		w.Close()
		return nil, fmt.Errorf("start workload: %w", err)
	}
	w.submitter = w.admin
	a := &Affinity{w: w, large: map[string]string{}}
	for _, m := range []mode{modeText, modeRandom} {
		if t, ok := a.submit(ctx, poolChat, m, func(*api.TaskSpec) {}); ok {
			w.tasks.run(func(ctx context.Context) { a.finish(ctx, t) })
		}
	}
	return a, nil
}

// Start starts the workers and the conversations.
func (a *Affinity) Start() {
	for i := range chatWorkers {
		a.startWorker(poolChat, i)
	}
	for i := range 2 {
		a.startWorker(poolSteal, i)
	}
	for i := range conversations {
		a.w.repeat(fmt.Sprint(poolChat, i), func(ctx context.Context) { a.converse(ctx, fmt.Sprint("conversation-", i)) })
	}
	a.w.workers.run(func(ctx context.Context) {
		for Sleep(ctx, scrapeInterval) {
			a.lanes.scrape(ctx, a.w)
		}
	})
}

// startWorker runs the i-th worker of a pool. Workers prefer different nodes, so steals cross nodes.
func (a *Affinity) startWorker(pool string, i int) {
	id, cfg := fmt.Sprint(pool, "-", i+1), a.w.cfg.Client(clientHost)
	first := i % len(cfg.URLs)
	cfg.Lines, cfg.URLs = true, slices.Concat(cfg.URLs[first:], cfg.URLs[:first])
	work := client.WorkConfig{
		Manifest: api.Manifest{AgentID: id, MaxTasks: 1, Capabilities: []api.Capability{{Action: action, Target: pool}}},
		Drain:    time.Millisecond,
		Handler:  func(ctx context.Context, t *client.Task) (any, error) { return a.perform(ctx, id, t) },
	}
	a.w.workers.run(func(ctx context.Context) { a.w.work(ctx, cfg, work) })
}

// perform checks a task's input and affinity key, and returns its result.
func (a *Affinity) perform(ctx context.Context, agent string, t *client.Task) (any, error) {
	key := t.IdempotencyKey
	a.w.log.Task(key, func(x *oracle.Task) {
		x.Starts = append(x.Starts, oracle.Start{Agent: agent, Epoch: t.Epoch, At: time.Now()})
	})
	a.w.log.Checked(oracle.RulePayload)
	if !bytes.Equal(t.Input, payload(key, partInput)) {
		a.w.log.Report(oracle.RulePayload, "%s received the wrong input for %s (%d bytes)", agent, key, len(t.Input))
	}
	if t.Affinity != t.Description {
		a.w.log.Report(oracle.RulePayload, "%s received the affinity key %q for %s, want %q", agent, t.Affinity, key, t.Description)
	}
	if modeOf(key) == modeBusy {
		select {
		case <-(*a.release.Load()).Done():
		case <-ctx.Done():
		}
	}
	Sleep(ctx, chatWork)
	return payload(key, partResult), ctx.Err()
}

// withKey returns an option that sets a task's affinity. The description repeats the key, so that
// the worker can check its lease.
func withKey(key string, wait time.Duration) func(*api.TaskSpec) {
	return func(s *api.TaskSpec) { s.Affinity, s.Description, s.AffinityWaitSeconds = key, key, wait.Seconds() }
}

// converse submits a task, and then a child and two more tasks at once, so that some wait in a lane.
func (a *Affinity) converse(ctx context.Context, key string) {
	first, second := modeText, modeRandom
	if n := a.rounds.Add(1); n > allLargeRounds && n%largeRoundEvery != 0 {
		first, second = modeSmall, modeSmall
	}
	parent, ok := a.submit(ctx, poolChat, first, withKey(key, affinityWait))
	if !ok || !a.finish(ctx, parent) {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		a.run(ctx, poolChat, modeChild, func(s *api.TaskSpec) { s.ParentTaskID, s.AffinityWaitSeconds = parent.id, affinityWait.Seconds() })
	})
	wg.Go(func() { a.run(ctx, poolChat, second, withKey(key, affinityWait)) })
	wg.Go(func() { a.run(ctx, poolChat, modeSmall, withKey(key, 0)) })
	wg.Wait()
}

func (a *Affinity) run(ctx context.Context, pool string, m mode, option func(*api.TaskSpec)) bool {
	t, ok := a.submit(ctx, pool, m, option)
	return ok && a.finish(ctx, t)
}

func (a *Affinity) submit(ctx context.Context, pool string, m mode, option func(*api.TaskSpec)) (task, bool) {
	key := fmt.Sprintf("%s.%s.%d", pool, m, a.w.serial.Add(1))
	spec := api.TaskSpec{Action: action, Target: pool, IdempotencyKey: key, Input: payload(key, partInput), LeaseSeconds: overdueLease.Seconds(),
		RetryPolicy: &api.RetryPolicy{MaxRetries: new(maxRetries), Backoff: "fixed", InitialDelaySeconds: 0.1}}
	option(&spec)
	v, err := a.w.submitter.Submit(ctx, spec)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" && strings.Contains(e.Detail, "affinity") {
		a.unsupported.Store(true)
		withKey("", 0)(&spec)
		v, err = a.w.submitter.Submit(ctx, spec)
	}
	if a.w.failed(ctx, "submit "+key, err) {
		return task{}, false
	}
	a.w.log.Task(key, func(t *oracle.Task) { t.ID = v.TaskID })
	if m == modeText || m == modeRandom {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.large[v.TaskID] = key
	}
	return task{key, v.TaskID}, true
}

// finish waits for a task and checks its result. The log keeps only a receipt in place of the result.
func (a *Affinity) finish(ctx context.Context, t task) bool {
	if !a.w.finish(ctx, t) {
		return false
	}
	var state, result string
	a.w.log.Task(t.key, func(x *oracle.Task) { state, result, x.Result = x.State, x.Result, string(receipt(t.key)) })
	if state == "completed" && result != string(payload(t.key, partResult)) {
		a.w.log.Report(oracle.RulePayload, "the submitter received the wrong result for %s (%d bytes)", t.key, len(result))
	}
	pool, _, _ := strings.Cut(t.key, ".")
	a.w.log.Count(countName(pool, modeOf(t.key)))
	return true
}

// Drain stops the conversations, waits for their tasks and then forces a lane steal. Call it after
// the last fault.
func (a *Affinity) Drain() {
	w := a.w
	w.draining.Store(true)
	deadline := time.AfterFunc(longLease+w.cfg.Drain, w.tasks.cancel)
	defer deadline.Stop()
	w.tasks.Wait()
	ctx := w.tasks.ctx
	a.lanes.scrape(ctx, w)
	_, before := a.Lanes()
	for i := 0; i < stealAttempts && ctx.Err() == nil && a.Supported(); i++ {
		a.forceSteal(ctx, fmt.Sprint("probe-", i))
		a.lanes.scrape(ctx, w)
		if _, steals := a.Lanes(); steals > before {
			return
		}
	}
}

// forceSteal keeps a key's preferred agent busy until bursts of tasks with that key have finished. Only
// steals let those tasks finish.
func (a *Affinity) forceSteal(ctx context.Context, key string) {
	held, release := context.WithCancel(ctx)
	defer release()
	a.release.Store(&held)
	if !a.run(ctx, poolSteal, modeSmall, withKey(key, 0)) {
		return
	}
	busy, ok := a.submit(ctx, poolSteal, modeBusy, withKey(key, stageWait))
	if !ok {
		return
	}
	_ = Await(ctx, a.w.cfg.Drain, func(context.Context) (err error) { // finish reports a task that never starts
		a.w.log.Task(busy.key, func(t *oracle.Task) {
			if len(t.Starts) == 0 {
				err = errors.New("not started")
			}
		})
		return err
	})
	for _, size := range []int{3, 12, 40} { // the ring of their lane wraps around, and grows
		var burst sync.WaitGroup
		for range size {
			burst.Go(func() { a.run(ctx, poolSteal, modeSmall, withKey(key, affinityWait)) })
		}
		burst.Wait()
	}
	release()
	a.finish(ctx, busy)
}

// Supported reports whether the nodes accept affinity. It is false for an older release.
func (a *Affinity) Supported() bool { return !a.unsupported.Load() }

// Lanes returns the lane hits and steals that the nodes reported. They are lower bounds, because a
// killed node loses its latest counts.
func (a *Affinity) Lanes() (hits, steals int) { return a.lanes.totals() }

// Stop stops the conversations and the workers.
func (a *Affinity) Stop() { a.w.Stop() }

// Close stops the workload and closes its client.
func (a *Affinity) Close() { a.w.Close() }

const largeBytes = 64 << 10

// The two payloads of a task.
const (
	partInput  = "input"
	partResult = "result"
)

// payload returns a task's input or result. It depends only on its arguments, so any reader can check it.
func payload(key, part string) json.RawMessage {
	source := rand.NewChaCha8(sha256.Sum256([]byte(part + key)))
	var data []byte
	switch modeOf(key) {
	case modeText:
		words := strings.Fields("every replica keeps the same task with its input and result until retention deletes them")
		for len(data) < largeBytes {
			data = append(data, strings.Join(words[source.Uint64()%uint64(len(words)):], " ")...)
		}
	case modeRandom:
		random := make([]byte, largeBytes*3/4)
		_, _ = source.Read(random) // never fails
		data = base64.StdEncoding.AppendEncode(nil, random)
	}
	return fmt.Appendf(nil, `{"key":%q,%q:"%s"}`, key, part, data)
}

// CheckTask reports a violation if t is a large task of this workload whose input or result is wrong.
// It returns true if t is such a task. The source names where t was read.
func (a *Affinity) CheckTask(source string, t *api.Task) bool {
	a.mu.Lock()
	key, ok := a.large[t.TaskID]
	a.mu.Unlock()
	if !ok {
		return false
	}
	a.w.log.Checked(oracle.RulePayload)
	if !bytes.Equal(t.Input, payload(key, partInput)) {
		a.w.log.Report(oracle.RulePayload, "%s has the wrong input for %s (%d bytes)", source, key, len(t.Input))
	}
	if t.State == "completed" && !bytes.Equal(t.Result, payload(key, partResult)) {
		a.w.log.Report(oracle.RulePayload, "%s has the wrong result for %s (%d bytes)", source, key, len(t.Result))
	}
	a.w.log.Count("large tasks read back")
	return true
}

// CheckRestored reads every large task from a restored cluster and checks it.
func (a *Affinity) CheckRestored(ctx context.Context) error {
	a.mu.Lock()
	large := maps.Clone(a.large)
	a.mu.Unlock()
	for id, key := range large {
		t, err := a.w.admin.Task(ctx, id, 0)
		if err != nil {
			return fmt.Errorf("read %s after the restore: %w", key, err)
		}
		a.CheckTask("the restored cluster", &t)
	}
	return nil
}

const (
	metricHits     = "quorate_sched_lane_hits_total"
	metricSteals   = "quorate_sched_lane_steals_total"
	scrapeInterval = 3 * time.Second
	scrapeTimeout  = 5 * time.Second
)

// laneCounters sums the nodes' lane metrics across restarts, which reset them to 0.
type laneCounters struct {
	mu    sync.Mutex
	last  map[[2]string]reading // by node URL and metric
	total map[string]int        // by metric
}

type reading struct {
	value int
	asked time.Time
}

// scrape reads the metrics of every node that responds.
func (c *laneCounters) scrape(ctx context.Context, w *Workload) {
	cfg, hc := w.cfg.Client(clientHost), w.httpClient(scrapeTimeout)
	defer hc.CloseIdleConnections()
	for _, url := range cfg.URLs {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/metrics", nil)
		if err != nil {
			continue
		}
		if cfg.Token != "" {
			req.Header.Set("Authorization", "Bearer "+cfg.Token)
		}
		asked := time.Now()
		if resp, err := hc.Do(req); err == nil {
			c.add(url, asked, resp.Body)
			resp.Body.Close()
		}
	}
}

// add adds the increase of one node's metrics. It ignores a response that a later request overtook.
func (c *laneCounters) add(node string, asked time.Time, metrics io.Reader) {
	for lines := bufio.NewScanner(metrics); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil || name != metricHits && name != metricSteals {
			continue
		}
		c.mu.Lock()
		if c.last == nil {
			c.last, c.total = map[[2]string]reading{}, map[string]int{}
		}
		key, now := [2]string{node, name}, int(value)
		if last := c.last[key]; !asked.Before(last.asked) {
			if now >= last.value {
				c.total[name] -= last.value
			}
			c.total[name] += now
			c.last[key] = reading{now, asked}
		}
		c.mu.Unlock()
	}
}

func (c *laneCounters) totals() (hits, steals int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total[metricHits], c.total[metricSteals]
}
