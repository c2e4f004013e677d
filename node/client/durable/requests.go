package durable

// The submissions and signals that a handler makes outside its steps are recorded when it begins its next operation, so
// that a replay does not repeat them. They are not steps: they have no order, are no progress, and do not make a failure
// final. Those after the last operation are made again by the next attempt, like all other code there.
//
// A record is KEY=VALUE. A key that starts with "!" is no digest; see resubmit.go and signal_waits.go.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
)

const requestDigestBytes = 12

// requestLog has the recorded requests of one run. A nil log records nothing.
type requestLog struct {
	hasUnsaved atomic.Bool // spares the locks for a handler that makes no request
	saving     sync.Mutex  // held until the cluster has acknowledged a save

	mu      sync.Mutex
	saved   map[string][]string // by digest, the outcomes that this run has not replayed
	unsaved []string            // DIGEST=OUTCOME

	submissions submissions
}

// requestLogOf returns the log of a handler's context, or nil if its requests are not recorded. A step's function is
// skipped as a whole, so a record from there could be mistaken for a later request.
func requestLogOf(ctx context.Context) *requestLog {
	r, err := extend(ctx)
	if err != nil || r.Lease.LedgerFormat < api.OutageFormat || r.isEffect() {
		return nil
	}
	s, _ := ctx.Value(scopeKey{}).(*scope)
	inStep := s != nil && s.run == r
	mayBeInStep := r.functions.Load() > 0 && !inHandlerItself() // the function may have captured the handler's context
	if inStep || mayBeInStep {
		return nil
	}
	r.load()
	return &r.requestLog
}

// digest returns "" for a request with its own key, which the cluster already deduplicates. A request matches only
// records with the same checkpoint, because a handler skips the code before its checkpoint.
func (l *requestLog) digest(ctx context.Context, key string, content ...any) string {
	if l == nil || key != "" {
		return ""
	}
	sum := sha256.Sum256(append(stable.Appendf(nil, "%q", content), canonicalCheckpoint(ctx)...))
	return hex.EncodeToString(sum[:requestDigestBytes])
}

func (l *requestLog) submissionDigest(ctx context.Context, spec *api.TaskSpec) string {
	return l.digest(ctx, spec.IdempotencyKey, spec.FleetID, spec.Action, spec.Target, []byte(spec.Input))
}

// canonicalCheckpoint returns the latest state with sorted keys, or nil. Under client.Work, only the lease's is known.
func canonicalCheckpoint(ctx context.Context) []byte {
	r, err := extend(ctx)
	if err != nil {
		return nil
	}
	var state json.RawMessage
	if a := r.attempt; a != nil {
		state = a.stateFor("")
	} else if r.Lease.Checkpoint != nil {
		state = r.Lease.Checkpoint.State
	}
	decoder := json.NewDecoder(bytes.NewReader(state))
	decoder.UseNumber()
	var value any
	if decoder.Decode(&value) != nil || value == nil {
		return nil
	}
	canonical, _ := json.Marshal(value) // it was decoded from JSON
	return canonical
}

// add takes saved records. Only the requests of earlier runs can be replayed.
func (l *requestLog) add(records []string, ofEarlierRuns bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, record := range records {
		if l.saved == nil {
			l.saved = map[string][]string{}
		}
		key, value, _ := strings.Cut(record, "=")
		l.submissions.apply(key, value)
		if ofEarlierRuns || strings.HasPrefix(key, "!") {
			l.saved[key] = append(l.saved[key], value)
		}
	}
}

// values returns those of the saved records with this key, oldest first.
func (l *requestLog) values(key string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.saved[key]
}

// replay returns the outcome of an equal request of an earlier run, or "". Each is returned once.
func (l *requestLog) replay(digest string) string {
	if l == nil {
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	outcomes := l.saved[digest]
	if len(outcomes) == 0 {
		return ""
	}
	l.saved[digest] = outcomes[1:]
	return outcomes[0]
}

// note records a request that the cluster has accepted. outcome must be unique.
func (l *requestLog) note(digest, outcome string) {
	if l == nil || digest == "" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.submissions.add(outcome)
	l.appendUnsaved(digest + "=" + outcome)
}

// appendUnsaved queues a record for the next operation. Call with the lock held.
func (l *requestLog) appendUnsaved(record string) {
	l.unsaved = append(l.unsaved, record)
	l.hasUnsaved.Store(true)
}

// saveRequests returns once the cluster has the requests so far. After an error, the handler is stopped.
func (r *run) saveRequests() error {
	l := &r.requestLog
	if !l.hasUnsaved.Load() {
		return nil
	}
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	records := slices.Clip(l.unsaved)
	l.mu.Unlock()
	if err := r.saveRecords(records); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsaved = l.unsaved[len(records):]
	l.hasUnsaved.Store(len(l.unsaved) > 0)
	return nil
}

// saveRecords does nothing if the cluster cannot store records. After an error, the handler is stopped.
func (r *run) saveRecords(records []string) error {
	if r.Lease.LedgerFormat < api.OutageFormat {
		return nil
	}
	for chunk := range slices.Chunk(records, api.MaxRecordedRequests) {
		_, err := r.saveSteps(api.StepsRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch, Steps: []api.StepRequest{}, Requests: chunk})
		if e := rejection(err); e != nil && !leaseLost(e) {
			r.log.Warn("the handler's submissions and signals cannot be recorded, so a replay will repeat them", "layer", "L1",
				"task", r.Lease.TaskID, "error", describe(e), "hint", "pass them a Key, or make them inside a step")
			break
		}
		if err != nil {
			return r.refused("!requests", err)
		}
		r.requestLog.add(chunk, false)
	}
	return nil
}

// recordEnd saves the consequences of the handler's own outcome for its submissions and its waits for signals.
func (r *run) recordEnd(completed bool) error {
	r.mu.Lock()
	err, unreceived := r.mu.handlerErr, slices.Sorted(maps.Keys(r.mu.unreceived))
	r.mu.Unlock()
	if completed {
		return r.withdraw(unreceived)
	}
	records := r.requestLog.failureRecords(err, r.Lease.Epoch)
	if len(stepErrors(err)) == 0 {
		records = append(records, r.unparkRecords(unreceived)...)
	}
	return r.saveRecords(records)
}
