package durable

// A wait for a signal is abandoned when its own context ends. The next wait of that name uses the same step, and so gets
// the signal. If the handler does other work in between, the run records how many waits of the step were abandoned. A
// replay parks those waits until their contexts end again, so that the same wait gets the signal in every run.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

const abandonedRecord = "!wait:" // DIGEST=COUNT:EPOCH

// maxParked limits the time for which one replay waits for deadlines that have already passed in an earlier run.
const maxParked = 15 * time.Second

// signalWaits has the waits of a run that could be abandoned. The run's lock guards its maps, whose keys are full step names.
type signalWaits struct {
	inUse     atomic.Bool  // spares the lock for other handlers
	parked    atomic.Int64 // the used part of maxParked
	open      map[string]*signalWait
	abandoned map[string]int
	unsaved   map[string]bool // the cluster does not know of the step's last abandoned wait
}

type signalWait struct {
	ctx   context.Context
	ended chan struct{}
}

func abandonedKey(step string) string {
	sum := sha256.Sum256([]byte(step))
	return fmt.Sprintf("%s%x", abandonedRecord, sum[:requestDigestBytes])
}

func (r *run) abandonedRecord(step string, count int) string {
	return fmt.Sprintf("%s=%d:%d", abandonedKey(step), count, r.Lease.Epoch)
}

// recordedAbandoned returns the number of abandoned waits in the step's last record.
func (r *run) recordedAbandoned(step string) (count int) {
	if values := r.requestLog.values(abandonedKey(step)); len(values) > 0 {
		text, _, _ := strings.Cut(values[len(values)-1], ":")
		count, _ = strconv.Atoi(text) // an unknown form parks nothing
	}
	return count
}

// awaitSignal is awaitOne for a signal.
func awaitSignal[T any](ctx context.Context, w Wait) (out T, err error) {
	r, err := runOf(ctx)
	if err != nil {
		return out, err
	}
	r.awaitAbandoned()
	waits, own := &r.signalWaits, &signalWait{ctx, make(chan struct{})}
	r.mu.Lock()
	if !waits.inUse.Swap(true) {
		waits.open = map[string]*signalWait{}
		waits.abandoned = map[string]int{}
		waits.unsaved = map[string]bool{}
	}
	step := r.nextSignalStep(w.name)
	if w.request.DueInSeconds == nil {
		delete(waits.unsaved, step) // the handler only polls
	}
	earlier := waits.abandoned[step]
	waits.open[step] = own
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if _, stopped := err.(interrupted); stopped && r.Context.Err() == nil {
			waits.abandoned[step]++
			waits.unsaved[step] = true
		}
		delete(waits.open, step)
		close(own.ended)
	}()
	w.parked = earlier < r.recordedAbandoned(step)
	return awaitOne[T](context.WithValue(ctx, signalWaitKey{}, own), w)
}

// signalWaitKey marks the context of an operation that is itself a [signalWait].
type signalWaitKey struct{}

// nextSignalStep returns the step of the next wait for a signal. Call with the lock held.
func (r *run) nextSignalStep(name string) string {
	return name + "#" + strconv.Itoa(r.mu.signals[name]+1)
}

// park returns an error once ctx ends. The wait becomes an ordinary one after maxParked, or if the task would be
// suspended first, because the code has then changed.
func (r *run) park(ctx context.Context, step string) error {
	limited := ctx
	if _, timed := ctx.Deadline(); timed {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, maxParked-time.Duration(r.signalWaits.parked.Load()))
		defer cancel()
		began := time.Now()
		defer func() { r.signalWaits.parked.Add(int64(time.Since(began))) }()
	}
	if err := r.block(limited, &wait{need: 1, parked: true}, nil); err != nil {
		if limited.Err() == nil || r.stopped(ctx) != nil {
			return err
		}
		r.log.Warn("a replay no longer waits for a context's deadline, so an earlier wait may get the signal", "layer", "L1",
			"task", r.Lease.TaskID, "step", step, "hint", "limit the wait with the option Timeout")
	}
	r.mu.Lock()
	earlier := r.signalWaits.abandoned[step]
	r.mu.Unlock()
	return r.saveRecords([]string{r.abandonedRecord(step, earlier)})
}

// unpark reports whether an idle run has parked waits. It ends them unless a deadline is pending. Call with the lock held.
func (r *run) unpark() bool {
	waits := slices.Collect(maps.Keys(r.mu.waits))
	timed := slices.ContainsFunc(waits, func(w *wait) bool { return w.timed })
	waits = slices.DeleteFunc(waits, func(w *wait) bool { return !w.parked })
	if !timed {
		for _, w := range waits {
			r.endWait(w)
		}
	}
	return len(waits) > 0
}

// awaitAbandoned lets the waits of other goroutines notice that their contexts have ended.
func (r *run) awaitAbandoned() {
	r.mu.Lock()
	open := slices.Collect(maps.Values(r.signalWaits.open))
	r.mu.Unlock()
	for _, w := range open {
		if w.ctx.Err() != nil {
			<-w.ended
		}
	}
}

// saveAbandoned records and withdraws the abandoned waits, before the handler's next operation.
func (r *run) saveAbandoned(ctx context.Context) error {
	waits := &r.signalWaits
	if !waits.inUse.Load() {
		return nil
	}
	if ctx.Value(signalWaitKey{}) == nil { // otherwise it could wait for itself
		r.awaitAbandoned()
	}
	var records, withdrawn []string
	r.mu.Lock()
	for step := range waits.unsaved {
		if count := waits.abandoned[step]; count > r.recordedAbandoned(step) {
			records = append(records, r.abandonedRecord(step, count))
			if r.mu.steps[step].DueAt == nil { // a withdrawal would restart its Timeout
				withdrawn = append(withdrawn, step)
			}
		}
	}
	clear(waits.unsaved)
	r.mu.Unlock()
	if kept := r.Lease.KeptSteps; kept != nil && kept.Key != "" && r.Lease.LedgerFormat < bridge.NotesFormat {
		records = nil
	}
	if err := r.saveRecords(records); err != nil {
		return err
	}
	return r.withdraw(withdrawn)
}

// withdraw ends the waits of signal steps, so that their signals count as unread.
func (r *run) withdraw(steps []string) error {
	r.mu.Lock()
	steps = slices.DeleteFunc(steps, func(name string) bool {
		step, saved := r.mu.steps[name]
		isWithdrawn := step.Unread || r.mu.stale[name]
		return !saved || isWithdrawn || step.State == api.StepFailed
	})
	for _, name := range steps {
		r.mu.stale[name] = true
	}
	r.mu.Unlock()
	if !r.protocol2 {
		return nil
	}
	for chunk := range slices.Chunk(steps, api.MaxStepBatch) {
		if _, err := r.saveSteps(api.StepsRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch, Steps: []api.StepRequest{}, Withdrawn: chunk}); err != nil {
			return r.refused(chunk[0], err)
		}
	}
	return nil
}

// unparkRecords lets the next attempt receive the signals for which this one has stopped waiting.
func (r *run) unparkRecords(unreceived []string) (records []string) {
	for _, step := range unreceived {
		if r.recordedAbandoned(step) > 0 {
			records = append(records, r.abandonedRecord(step, 0))
		}
	}
	return records
}
