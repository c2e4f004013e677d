package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
)

// Limits of a Submitter's batches.
const (
	submitsInFlight = 8
	submitBytes     = 1 << 20 // tasks per message; a single task may exceed it
	specBytes       = 256     // upper bound on a task's fixed-size fields, tags and message overhead
)

// Submitter submits tasks over one stream. Calls that arrive while batches are in flight are
// combined into the next batch. It is safe for concurrent use.
type Submitter struct {
	c      *Client
	cancel context.CancelFunc
	done   sync.WaitGroup
	wake   chan struct{} // capacity 1

	knowsCustomers atomic.Bool // the cluster has reached api.CustomerFormat

	mu struct {
		sync.Mutex
		queue  []*submission
		flight map[uint64][]*submission
		seq    uint64
		closed error
	}
}

// submission is a caller's batch, or a part of it.
type submission struct {
	specs      []api.TaskSpec
	verdicts   []api.SubmitVerdict
	err        error
	resent     bool          // an earlier stream may have delivered it
	callerGone bool          // the caller stopped waiting
	bytes      int           // size of specs
	once       bool          // has no idempotency keys, so it must not be resent
	alone      bool          // was in a rejected message; sent alone to find the oversized submission
	done       chan struct{} // closed when verdicts or err is set
}

var errSubmitterClosed = errors.New("client: the submitter is closed")

// Submitter opens a submission stream to a node. If the stream breaks, unacknowledged tasks are
// resent to the next node. The caller must close the Submitter.
func (c *Client) Submitter() *Submitter {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Submitter{c: c, cancel: cancel, wake: make(chan struct{}, 1)}
	s.mu.flight = map[uint64][]*submission{}
	s.done.Go(func() { s.run(ctx) })
	return s
}

// Close closes the stream. Calls in flight fail with an unknown outcome.
func (s *Submitter) Close() {
	s.cancel()
	s.done.Wait()
}

// Submit submits up to api.MaxBatch tasks and returns one verdict per task, in order. A call may
// span several messages. A task that is too large for a message is rejected individually.
//
// Submit writes a generated idempotency key into each spec that has none, so that retries are safe.
// The exception is a call in which every task is best_effort and has no key. The cluster
// acknowledges such tasks before they are durable, and they fail with outcome_unknown if the stream
// breaks.
//
// The caller must not modify specs before Submit returns, or after it returns an error.
func (s *Submitter) Submit(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
	if len(specs) > api.MaxBatch {
		return nil, api.Errorf(413, 2, "batch_too_large", api.RetryNo, "%d tasks in one call; the limit is %d", len(specs), api.MaxBatch)
	}
	if err := validateUTF8(specs...); err != nil {
		return nil, err
	}
	keys, once := assignKeys(specs)
	send := func(specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
		if refusals, err := s.refuseUnknownCustomers(ctx, specs); refusals != nil || err != nil {
			return refusals, err
		}
		inDoubt := false
		if keys.shardFull { // the stream does not carry spare keys
			verdicts, err := s.c.postTasks(ctx, specs, &keys)
			if err == nil {
				return verdicts, nil
			}
			inDoubt = !hadNoEffect(err)
			keys = generatedKeys{}
		}
		verdicts, err := s.once(ctx, withCreator(specs, api.CreatorOr(ctx, s.c.creator)), once, &keys)
		if inDoubt {
			keepDoubts(verdicts)
		}
		return verdicts, err
	}
	return eachRevising(ctx, s.c, specs, send,
		func(v api.SubmitVerdict) *api.Error {
			if once && v.Error != nil && v.Error.Retry == api.RetrySameKey {
				return nil // without a key, only the caller can decide to retry
			}
			return v.Error
		}, keys.revise)
}

// refuseUnknownCustomers returns a verdict for each task if one has a customer that the cluster cannot store yet, and
// otherwise nil. Unlike an HTTP route, the stream of an older node would drop the field and accept the task.
func (s *Submitter) refuseUnknownCustomers(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
	hasCustomer := false
	for i := range specs {
		hasCustomer = hasCustomer || specs[i].Customer != ""
	}
	if !hasCustomer || s.knowsCustomers.Load() {
		return nil, nil
	}
	view, err := s.c.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	if view.Format != nil && view.Format.Current >= api.CustomerFormat {
		s.knowsCustomers.Store(true)
		return nil, nil
	}
	refusal := api.Errorf(503, 5, "upgrade_not_finished", api.RetryLater, "a task's customer needs ledger format %d", api.CustomerFormat).
		WithHint("upgrade every node; `quorate cluster format` shows what delays the upgrade")
	return slices.Repeat([]api.SubmitVerdict{{Error: refusal}}, len(specs)), nil
}

// withCreator returns specs with a default creator, because a stream has no header per task. It does not modify specs.
func withCreator(specs []api.TaskSpec, creator string) []api.TaskSpec {
	if creator == "" {
		return specs
	}
	specs = slices.Clone(specs)
	for i := range specs {
		specs[i].CreatorTaskID = cmp.Or(specs[i].CreatorTaskID, creator)
	}
	return specs
}

// assignKeys generates missing idempotency keys. If all tasks are best_effort without a key, it
// returns true instead: a key would delay their acknowledgement, so they are sent at most once.
func assignKeys(specs []api.TaskSpec) (keys generatedKeys, once bool) {
	if !slices.ContainsFunc(specs, func(x api.TaskSpec) bool { return x.IdempotencyKey != "" || !bestEffort(x.Guarantee) }) {
		return keys, true
	}
	return generateKeys(specs), false
}

func bestEffort(guarantee string) bool { return guarantee == "best_effort" || guarantee == "atp-1" }

func (s *Submitter) once(ctx context.Context, specs []api.TaskSpec, once bool, keys *generatedKeys) ([]api.SubmitVerdict, error) {
	if len(specs) == 0 {
		return nil, nil
	}
	var one [1]*submission // most calls have one part
	parts := split(one[:0], specs, once)
	s.mu.Lock()
	if err := s.mu.closed; err != nil {
		s.mu.Unlock()
		return nil, err
	}
	for _, x := range parts {
		if x.err == nil {
			s.mu.queue = append(s.mu.queue, x)
		}
	}
	s.mu.Unlock()
	s.poke()
	for _, x := range parts {
		select {
		case <-x.done:
			if x.resent {
				keys.keepAll()
				keepDoubts(x.verdicts)
			}
		case <-ctx.Done():
			s.mu.Lock()
			for _, x := range parts {
				x.callerGone = true
			}
			s.mu.Unlock()
			return nil, ended(ctx, ctx.Err())
		}
	}
	return joined(parts)
}

// split appends submissions that each fit in one message. A task that is too large for any message
// is rejected immediately.
func split(parts []*submission, specs []api.TaskSpec, once bool) []*submission {
	var last *submission
	for i := range specs {
		n := sizeOf(&specs[i])
		if n > maxMessageBytes {
			x := &submission{specs: specs[i : i+1 : i+1], done: make(chan struct{})}
			x.err = api.Errorf(413, 2, "message_too_large", api.RetryNo, "the task has %d bytes; a message is limited to %d", n, maxMessageBytes).
				WithHint("store the data elsewhere and submit a reference to it")
			close(x.done)
			parts, last = append(parts, x), nil
			continue
		}
		if last == nil || last.bytes+n > submitBytes {
			last = &submission{specs: specs[i:i:i], once: once, done: make(chan struct{})}
			parts = append(parts, last)
		}
		last.specs, last.bytes = specs[i-len(last.specs):i+1:i+1], last.bytes+n
	}
	return parts
}

// sizeOf returns an upper bound on a task's encoded size, including message overhead.
func sizeOf(t *api.TaskSpec) int {
	n := specBytes + len(t.Action) + len(t.Target) + len(t.IdempotencyKey) + len(t.FleetID) + len(t.SessionID) + len(t.ParentTaskID) + len(t.Description) +
		len(t.Input) + len(t.Context) + len(t.Rollback) + len(t.Verify) + len(t.Approval) + len(t.Compliance) + len(t.Snapshot) + len(t.Gate) +
		len(t.Priority) + len(t.Guarantee) + len(t.OnDependencyFailure) + len(t.Traceparent) + len(t.Tracestate) + len(t.Affinity) +
		len(t.CreatorTaskID) + len(t.Customer)
	for _, id := range t.After {
		n += len(id) + 6
	}
	if t.RetryPolicy != nil {
		n += len(t.RetryPolicy.Backoff)
	}
	if t.Limit != nil {
		n += len(t.Limit.Name) + len(t.Limit.Key)
	}
	return n
}

// joined combines the verdicts of a call's parts. A message_too_large error rejects only that
// part's tasks. Any other error fails the call.
func joined(parts []*submission) ([]api.SubmitVerdict, error) {
	verdicts := parts[0].verdicts
	for i, x := range parts {
		switch e := tooLarge(x.err); {
		case e != nil:
			for range x.specs {
				verdicts = append(verdicts, api.SubmitVerdict{Error: e})
			}
		case x.err != nil:
			return nil, x.err
		case i > 0:
			verdicts = append(verdicts, x.verdicts...)
		}
	}
	return verdicts, nil
}

// tooLarge returns err as an API error if its code is message_too_large, and nil otherwise.
func tooLarge(err error) *api.Error {
	if err == nil {
		return nil
	}
	if e := (*api.Error)(nil); errors.As(err, &e) && e.Code == "message_too_large" {
		return e
	}
	return nil
}

func (s *Submitter) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run keeps a stream open until Close, or until a node returns a non-retryable error.
func (s *Submitter) run(ctx context.Context) {
	l := s.c.lane()
	defer l.close()
	at := nodeCursor{s.c.nodes, s.c.nodes.current()}
	pause := backoff{}
	for {
		began := time.Now()
		token := s.c.tokens.current()
		err := s.c.reclassify(problemOf(s.stream(ctx, at.at, l, at.url())), token)
		s.requeue(err)
		if ctx.Err() != nil {
			s.end(errSubmitterClosed)
			return
		}
		err = at.classify(err)
		if e := (*api.Error)(nil); errors.As(err, &e) && e.Retry == api.RetryNo && tooLarge(err) == nil {
			s.end(err)
			return
		}
		at.next()
		if time.Since(began) > backoffResetAfter {
			pause = backoff{}
		}
		pause.again(ctx, err)
	}
}

// backoffResetAfter is how long a stream must last for the reconnect backoff to reset.
const backoffResetAfter = 5 * time.Second

// end fails all queued and future submissions with err.
func (s *Submitter) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed = err
	for _, x := range s.mu.queue {
		x.err = err
		close(x.done)
	}
	s.mu.queue = nil
}

// errSentOnce is the error for tasks without a key that were in flight when the stream broke.
var errSentOnce = api.Errorf(504, 5, "outcome_unknown", api.RetryNo, "the stream broke before the response arrived, and tasks without an idempotency key are not resent").
	WithHint("give best_effort tasks an idempotency key so that they can be retried")

// requeue moves in-flight submissions to the front of the queue. After a message_too_large error, a
// submission that was the only one in flight fails. Otherwise each is resent alone, to identify the
// oversized one.
func (s *Submitter) requeue(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var again []*submission
	large := tooLarge(err) != nil
	for _, list := range s.mu.flight {
		for _, x := range list {
			switch {
			case large && len(s.mu.flight) == 1 && len(list) == 1:
				x.err = err
				close(x.done)
				continue
			case large:
				x.alone = true
			}
			switch {
			case x.once:
				x.err = errSentOnce
				close(x.done)
			case !x.callerGone:
				x.resent = true
				again = append(again, x)
			}
		}
	}
	clear(s.mu.flight)
	s.mu.queue = append(again, s.mu.queue...)
}

func (s *Submitter) stream(ctx context.Context, at *endpoint, l *streamConn, url string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	st, err := open[wire.SubmitRequest, wire.SubmitResponse](ctx, s.c, l, url, pb.WorkSubmitProcedure)
	if errors.Is(err, errNoStreams) {
		st, err = newPollLink(ctx, s.c, at, pollSubmissions), nil
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = st.CloseRequest() })() // net/http checks ctx only after the request body ends
	if err := st.Send(nil); err != nil {                             // send the headers, to detect a dead node early
		return err
	}
	var reader sync.WaitGroup
	var rerr error
	reader.Go(func() {
		rerr = s.read(at, st)
		cancel()
	})
	werr := s.write(ctx, st)
	if errors.Is(werr, io.EOF) { // the node ended the stream; the reader gets the reason
		select {
		case <-ctx.Done():
		case <-time.After(requestTimeout):
		}
	}
	_ = st.CloseRequest()
	cancel()
	reader.Wait()
	_ = st.CloseResponse()
	if rerr != nil && !errors.Is(rerr, io.EOF) && connect.CodeOf(rerr) != connect.CodeCanceled {
		return rerr
	}
	return werr
}

// write sends queued submissions, with at most submitsInFlight batches in flight.
func (s *Submitter) write(ctx context.Context, st submitStream) error {
	for {
		seq, specs := s.batch()
		if len(specs) == 0 {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-s.wake:
			}
			continue
		}
		if err := st.Send(&wire.SubmitRequest{Seq: seq, Tasks: specs}); err != nil {
			return err
		}
	}
}

// batch takes whole submissions off the queue.
func (s *Submitter) batch() (uint64, [][]api.TaskSpec) {
	s.mu.Lock()
	if len(s.mu.flight) >= submitsInFlight || len(s.mu.queue) == 0 || s.suspect() {
		s.mu.Unlock()
		return 0, nil
	}
	var list []*submission
	count, bytes, taken := 0, 0, 0
	for _, x := range s.mu.queue {
		if x.callerGone {
			taken++
			continue
		}
		if count > 0 && (x.alone || count+len(x.specs) > api.MaxBatch || bytes+x.bytes > submitBytes) || x.alone && len(s.mu.flight) > 0 {
			break
		}
		count, bytes, taken = count+len(x.specs), bytes+x.bytes, taken+1
		if list = append(list, x); x.alone {
			break
		}
	}
	s.mu.queue = append(s.mu.queue[:0], s.mu.queue[taken:]...)
	s.mu.seq++
	seq := s.mu.seq
	if len(list) > 0 {
		s.mu.flight[seq] = list
	}
	s.mu.Unlock()
	specs := make([][]api.TaskSpec, len(list))
	for i, x := range list {
		specs[i] = x.specs
	}
	return seq, specs
}

// suspect reports whether a submission that must be sent alone is in flight. Call with the lock
// held.
func (s *Submitter) suspect() bool {
	for _, list := range s.mu.flight {
		if len(list) > 0 && list[0].alone {
			return true
		}
	}
	return false
}

// read delivers verdicts to the waiting callers.
func (s *Submitter) read(at *endpoint, st submitStream) error {
	for first := true; ; first = false {
		m, err := st.Receive()
		if err != nil {
			return err
		}
		if first {
			s.c.nodes.recordResponse(at, st.ResponseHeader())
		}
		s.mu.Lock()
		list := s.mu.flight[m.Seq]
		delete(s.mu.flight, m.Seq)
		if len(s.mu.queue) > 0 { // the writer may be waiting for this response
			s.poke()
		}
		s.mu.Unlock()
		verdicts := m.Verdicts
		for _, x := range list {
			if len(verdicts) < len(x.specs) {
				x.err = api.Errorf(502, 2, "unexpected_answer", api.RetryNo, "got %d verdicts for %d tasks", len(verdicts), len(x.specs))
			} else {
				x.verdicts, verdicts = verdicts[:len(x.specs):len(x.specs)], verdicts[len(x.specs):]
			}
			close(x.done)
		}
	}
}
