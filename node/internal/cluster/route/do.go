package route

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// CommandResult is the result of one command. It holds either the ledger's outcome, which may be a
// rejection, or an error that indicates whether the command may have been applied.
type CommandResult struct {
	Outcome ledger.Outcome
	Err     error
}

// Commit proposes one command and waits for it to be applied. If the ledger rejects the command, Commit calls
// the function refused to convert the outcome to an error, and returns both.
func (n *Router) Commit(ctx context.Context, shard uint32, c ledger.Command, refused func(ledger.Outcome) *api.Error) (ledger.Outcome, error) {
	a := n.Do(ctx, shard, []ledger.Command{c})[0]
	switch {
	case a.Err != nil:
		return a.Outcome, problem.From(a.Err)
	case a.Outcome.Code != ledger.OK:
		return a.Outcome, refused(a.Outcome)
	}
	return a.Outcome, nil
}

// CommitControl is [Router.Commit] on the control shard, for callers that need no outcome.
func (n *Router) CommitControl(ctx context.Context, c ledger.Command, refused func(ledger.Outcome) *api.Error) error {
	_, err := n.Commit(ctx, spec.ControlShard, c, refused)
	return err
}

// Do is the entry point for writes. It sends commands to the shard's leader and returns one
// CommandResult per command, in order.
//
// Commands are idempotent (a submit by its key, others by epoch or state), so Do retries transient
// failures until ctx is done. A command that is still unresolved then gets an unknown-outcome error
// if it may have been proposed, and a no-leader error otherwise.
func (n *Router) Do(ctx context.Context, shard uint32, cmds []ledger.Command) []CommandResult {
	if slices.ContainsFunc(cmds, ledger.Attributable) {
		return n.doAttributed(ctx, shard, cmds)
	}
	return n.do(ctx, shard, cmds)
}

func (n *Router) do(ctx context.Context, shard uint32, cmds []ledger.Command) []CommandResult {
	if n.sandbox != nil {
		return n.applyInSandbox(shard, cmds)
	}
	answers := n.doWithRetries(ctx, shard, cmds)
	n.retryWhileFreeing(ctx, shard, cmds, answers)
	rejectMoved(answers)
	if slices.ContainsFunc(answers, func(a CommandResult) bool { return a.Err == nil && a.Outcome.Code == ledger.OK }) {
		problem.NoteWrite(ctx)
	}
	return answers
}

func (n *Router) doWithRetries(ctx context.Context, shard uint32, cmds []ledger.Command) []CommandResult {
	began := time.Now()
	if len(cmds) > 1 { // a batch may take several RPCs; the attempt for a single command limits itself
		var cancel context.CancelFunc
		ctx, cancel = n.WithCallTimeout(ctx)
		defer cancel()
	}
	sent := n.compress(cmds)
	answers, changed := n.attempt(ctx, shard, sent)
	var open []int
	for i := range answers {
		if answers[i].Err != nil && shouldRetry(answers[i].Err) {
			open = append(open, i)
		}
	}
	if len(open) == 0 {
		return answers
	}
	ctx, cancel := n.Peers.WithTimeout(ctx, max(n.OperationTimeout()-time.Since(began), n.Peers.Extension(began, n.OperationTimeout())))
	defer cancel()
	for len(open) > 0 && n.Pause(ctx, changed) {
		batch := make([]ledger.Command, len(open))
		for k, i := range open {
			batch[k] = sent[i]
		}
		var got []CommandResult
		got, changed = n.attempt(ctx, shard, batch)
		left := open[:0]
		for k, i := range open {
			if got[k].Err != nil && shouldRetry(got[k].Err) {
				if NotApplied(answers[i].Err) {
					answers[i].Err = got[k].Err // never overwrite an unknown outcome
				}
				left = append(left, i)
				continue
			}
			answers[i] = got[k].afterRetry(answers[i].Err, cmds[i])
		}
		open = left
	}
	for _, i := range open {
		if NotApplied(answers[i].Err) {
			answers[i].Err = n.NoLeader(shard)
		} else {
			answers[i].Err = problem.UnknownOutcome("the command")
		}
	}
	return answers
}

// Decide groups commands by shard and runs the groups concurrently. It passes every result to the callback
// each, on the caller's goroutine. It skips nil commands.
func (n *Router) Decide(ctx context.Context, cmds []ledger.Command, shard func(i int) uint32, each func(i int, a CommandResult)) {
	if len(cmds) > 0 && cmds[0] != nil && !slices.Contains(cmds, nil) {
		only, same := shard(0), true
		for i := 1; i < len(cmds) && same; i++ {
			same = shard(i) == only
		}
		if same { // common case
			for i, a := range n.Do(ctx, only, cmds) {
				each(i, a)
			}
			return
		}
	}
	byShard := map[uint32][]int{}
	for i, c := range cmds {
		if c != nil {
			byShard[shard(i)] = append(byShard[shard(i)], i)
		}
	}
	results := make([]CommandResult, len(cmds))
	var wait contain.Group
	for shard, indexes := range byShard {
		batch := make([]ledger.Command, len(indexes))
		for k, i := range indexes {
			batch[k] = cmds[i]
		}
		wait.Go(func() {
			for k, a := range n.Do(ctx, shard, batch) {
				results[indexes[k]] = a
			}
		})
	}
	wait.Wait()
	for i, c := range cmds {
		if c != nil {
			each(i, results[i])
		}
	}
}

// attempt sends commands to the shard's leader once, and waits at most CallTimeout for a local leader and
// AttemptTimeout for each RPC. The returned channel is closed on a leader change.
func (n *Router) attempt(ctx context.Context, shard uint32, cmds []ledger.Command) (answers []CommandResult, changed <-chan struct{}) {
	id, changed := n.Leaders.Of(shard)
	switch id {
	case 0:
		return failAll(len(cmds), problem.ErrNotLeader), changed
	case n.ID.RaftID:
		return n.doLocal(ctx, n.callTimeouts.After(n.OperationTimeout()), shard, cmds), changed
	}
	return n.doRemote(ctx, id, shard, cmds), changed
}

// shouldRetry reports whether a command that failed with err should be retried.
func shouldRetry(err error) bool { return isRetryable(err) || !NotApplied(err) }

// NotApplied reports whether err guarantees that the command was not applied.
func NotApplied(err error) bool {
	return !errors.Is(err, raftstore.ErrUnknown) && !errors.Is(err, peer.ErrCallLost) && !errors.Is(err, context.DeadlineExceeded) &&
		!errors.Is(err, context.Canceled)
}

// LacksSpace reports whether e, which may be nil, is a rejection for lack of memory or disk space.
func LacksSpace(e *api.Error) bool { return e != nil && e.Status == http.StatusInsufficientStorage }

func failAll(count int, err error) []CommandResult {
	a := make([]CommandResult, count)
	for i := range a {
		a[i].Err = err
	}
	return a
}

// These constants size the buffer for a batch. They are the upper bound on the estimated size of a command,
// and the extra bytes reserved per command in case it is longer than the first.
const (
	CommandGuess = 1 << 10
	CommandSpare = 16
)

// outcomes collects the results of a batch.
type outcomes struct {
	answers []CommandResult
	left    atomic.Int32
	done    chan struct{}          // capacity 1; signalled after the last result
	collect func(raftstore.Result) // take
	encoded []byte                 // the proposed commands
	mu      struct {
		sync.Mutex
		abandoned bool // the caller has returned; answers must not change
	}
}

var outcomesPool sync.Pool

// maxPooledBytes limits the command buffer that is kept for the next batch.
const maxPooledBytes = 256 << 10

func newOutcomes(answers []CommandResult) *outcomes {
	w, ok := outcomesPool.Get().(*outcomes)
	if !ok {
		w = &outcomes{done: make(chan struct{}, 1)}
		w.collect = w.take
	}
	w.answers = answers
	w.left.Store(int32(len(answers)))
	return w
}

func (w *outcomes) take(r raftstore.Result) {
	a := FromProposalResult(r)
	w.mu.Lock()
	if !w.mu.abandoned {
		w.answers[r.Ref] = a
	}
	w.mu.Unlock()
	if w.left.Add(-1) == 0 {
		w.done <- struct{}{}
	}
}

// DoLocal proposes commands on this node and waits for their outcomes.
func (n *Router) DoLocal(ctx context.Context, shard uint32, cmds []ledger.Command) []CommandResult {
	return n.doLocal(ctx, nil, shard, cmds)
}

// doLocal is DoLocal, but also stops waiting when the channel expired is closed.
func (n *Router) doLocal(ctx context.Context, expired <-chan struct{}, shard uint32, cmds []ledger.Command) []CommandResult {
	answers := make([]CommandResult, len(cmds))
	if len(cmds) == 0 {
		return answers
	}
	if err := n.awaitPayloadsWritten(ctx, expired, shard, cmds); err != nil {
		return failAll(len(cmds), err)
	}
	w := newOutcomes(answers)
	w.encoded = n.proposeAll(shard, cmds, w.encoded[:0], w.collect)
	if n.await(ctx, expired, w.done) {
		if cap(w.encoded) <= maxPooledBytes {
			outcomesPool.Put(w)
		}
		return answers
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.abandoned = true
	for i := range answers {
		if answers[i] == (CommandResult{}) {
			answers[i].Err = raftstore.ErrUnknown
		}
	}
	return answers
}

// proposals is a pool of *[]raftstore.Proposal.
var proposals = sync.Pool{New: func() any { return new([]raftstore.Proposal) }}

// proposeAll proposes commands on this node. It calls done once per command, either inline or from
// the shard's goroutine. Result.Ref is the command's index. Result.Err is set for a command that is
// rejected before being proposed. It encodes the commands into buf and returns that buffer, which the store uses
// until the last result.
func (n *Router) proposeAll(shard uint32, cmds []ledger.Command, buf []byte, done func(raftstore.Result)) []byte {
	list := proposals.Get().(*[]raftstore.Proposal)
	ps := (*list)[:0]
	now, room := n.NowMillis(), n.newAdmission(shard)
	for i, c := range cmds {
		if x, ok := task.Unwrap(c).(*task.Complete); ok && n.Policy != nil && n.Policy.LacksGates(x.ID) {
			done(raftstore.Result{Outcome: ledger.Outcome{Code: ledger.NotJudged, ID: x.ID}.Append(nil), Ref: uint32(i)})
			continue
		}
		if end, ok := task.Unwrap(c).(*task.EndAttempt); ok {
			if ps, ok = n.releaseInTable(shard, end, ps, uint32(i), done); ok {
				continue
			}
		}
		needsDisk, err := room.check(c)
		if err == nil {
			err = n.admit(shard, task.Unwrap(c), now)
		}
		if _, ok := task.Unwrap(c).(*task.Cancel); ok {
			c = n.Interrupting(shard, c)
		}
		if claim, ok := err.(laterClaim); ok {
			n.rejectIfLeader(shard, claim.Refused, uint32(i), done)
			continue
		}
		if err != nil {
			done(raftstore.Result{Err: err, Ref: uint32(i)})
			continue
		}
		var raw []byte
		if sealed, ok := c.(*task.Sealed); ok {
			raw = sealed.Bytes()
		} else {
			start := len(buf)
			if buf = c.Append(buf); start == 0 { // assume that the other commands are about as long as the first
				buf = slices.Grow(buf, (min(len(buf), CommandGuess)+CommandSpare)*(len(cmds)-1-i))
			}
			raw = buf[start:len(buf):len(buf)]
		}
		ps = append(ps, raftstore.Proposal{Command: raw, New: needsDisk, Async: isAsync(c), Ref: uint32(i), Done: done})
	}
	if len(ps) > 0 {
		ps = withLazyPin(n.LeaseTable(shard), ps)
		n.Store.Propose(shard, ps) // Propose copies the slice
	}
	clear(ps)
	*list = ps
	proposals.Put(list)
	return buf
}

// isAsync reports whether a command is acknowledged as soon as it is proposed. This applies to
// best_effort submissions without a key. A submission with a key must wait for deduplication.
func isAsync(c ledger.Command) bool {
	switch c := task.Unwrap(c).(type) {
	case *task.Sealed:
		return c.Async()
	case *task.Submit:
		return c.Spec.Guarantee == ledger.BestEffort && c.Spec.Key == ""
	}
	return false
}

// FromProposalResult converts a proposal result to a CommandResult.
func FromProposalResult(r raftstore.Result) CommandResult {
	switch {
	case r.Err == nil && r.Outcome == nil:
		return CommandResult{Outcome: ledger.Outcome{Code: ledger.OK}} // async command
	case r.Err == nil:
		o, err := ledger.DecodeOutcome(r.Outcome)
		return CommandResult{Outcome: o, Err: err}
	case errors.Is(r.Err, raftstore.ErrOverloaded):
		return CommandResult{Err: problem.Overloaded("the shard's queue")}
	case errors.Is(r.Err, raftstore.ErrDiskFull):
		return CommandResult{Err: problem.DiskFull()}
	case errors.Is(r.Err, raftstore.ErrTooLarge):
		return CommandResult{Err: problem.CommandTooLarge()}
	case errors.Is(r.Err, raftstore.ErrStopped): // not applied; another node will take over
		return CommandResult{Err: problem.ErrNotLeader}
	}
	return CommandResult{Err: r.Err}
}

// Refused records a stale-lease rejection in the audit log asynchronously.
func (n *Router) Refused(shard uint32, id ledger.TaskID, agent string, epoch uint64, verb string) {
	c := &task.Refused{ID: id, Agent: agent, Epoch: epoch, Verb: verb, Code: ledger.StaleLease}
	n.Store.Propose(shard, []raftstore.Proposal{{Command: c.Append(nil), Async: true, Done: func(raftstore.Result) {}}})
}

// rejectMoved turns the outcome [ledger.Moved] into an error, so that no caller takes it for a decision about the key.
func rejectMoved(results []CommandResult) {
	for i := range results {
		if results[i].Outcome.Code == ledger.Moved {
			results[i].Err = problem.KeyMoved()
		}
	}
}
