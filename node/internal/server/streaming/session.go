package streaming

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// session is the state of one agent's work stream.
type session struct {
	w        Worker
	out      *sender[wire.SessionResponse]
	ctx      context.Context // cancelled when the session closes
	cancel   context.CancelCauseFunc
	settle   chan struct{} // one slot per batch in flight
	log      *slog.Logger
	jobs     contain.Group
	workers  *workers
	settling sync.WaitGroup     // batches in flight
	lasting  context.Context    // of settlements; cancelled settleGrace after ctx
	pushed   chan struct{}      // closed when no further task will be sent
	endPush  context.CancelFunc // ends a waiting lease call; nil until push starts
	draining bool               // the agent asked to drain; only the reader goroutine uses this field
	oneClaim [1]api.HeldClaim   // likewise; saves an allocation

	mu struct {
		sync.Mutex
		credit int64
		more   chan struct{} // capacity 1; signals new credit
	}
}

// duplex is a session's transport: a Connect stream, a framed connection or a Pipe.
type duplex interface {
	Receive() (*wire.SessionRequest, error)
	Send(*wire.SessionResponse) error
}

// interrupter interrupts a duplex. Its method deaf stops reads, and its method cut stops reads and writes.
type interrupter interface {
	deaf()
	cut()
	// arrived is called when a message has been read. Call the returned function once the message
	// has been handled.
	arrived() (answered func())
}

// Session implements the Session RPC.
func (s *server) Session(ctx context.Context, st *connect.BidiStream[wire.SessionRequest, wire.SessionResponse]) error {
	return s.session(ctx, st, callOf(ctx))
}

// contained runs serve and converts a panic into a stream error.
func (s *server) contained(serve func() error) (err error) {
	if p := contain.Run(s.cfg.Logger, "stream", func() { err = serve() }); p != nil {
		return fail(p)
	}
	return err
}

// spawn runs fn in a session goroutine. A panic in fn cancels the session.
func (x *session) spawn(fn func()) {
	x.jobs.Go(func() {
		if err := contain.Run(x.log, "stream", fn); err != nil {
			x.cancel(err)
		}
	})
}

func (s *server) session(ctx context.Context, st duplex, c interrupter) error {
	return s.contained(func() error { return s.serveSession(ctx, st, c) })
}

func (s *server) serveSession(ctx context.Context, st duplex, c interrupter) error {
	late := time.AfterFunc(s.cfg.HelloTimeout, c.deaf)
	first, err := st.Receive()
	if !late.Stop() {
		return fail(problem.HelloMissing.Errorf("no hello within %v", s.cfg.HelloTimeout))
	}
	if err != nil {
		return failEnd(err)
	}
	c.arrived()() // release the hello message's bytes immediately
	if first.Hello == nil {
		return fail(problem.OutOfOrder.Errorf("the first message of a session must contain hello"))
	}
	hello := helloOf(first.Hello)
	if err := ops.CheckSpeaksFor(ctx, hello.AgentID); err != nil {
		return fail(ops.Denied(ctx, "work", err))
	}
	w, err := s.b.OpenWork(ctx, hello)
	if err != nil {
		return fail(ops.Denied(ctx, "work", err))
	}
	defer w.Close()
	s.workers.open()
	defer s.workers.close()
	x := &session{log: s.cfg.Logger, w: w, workers: &s.workers, out: newSender(st.Send, s.cfg.SendTimeout, c.cut), settle: make(chan struct{}, maxSettling)}
	x.mu.more = make(chan struct{}, 1)
	x.ctx, x.cancel = context.WithCancelCause(ctx)
	var abort context.CancelFunc
	x.lasting, abort = context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	defer x.jobs.Wait()
	defer func() {
		x.cancel(nil)
		grace := time.AfterFunc(settleGrace, abort)
		defer grace.Stop()
		x.settling.Wait()
	}()
	if err := x.greet(); err != nil {
		return fail(ops.Denied(ctx, "work", err))
	}
	x.pushed = make(chan struct{})
	var pushing context.Context
	pushing, x.endPush = context.WithCancel(x.ctx)
	x.spawn(func() { x.push(pushing) })
	x.jobs.Go(func() {
		if err := contain.Run(x.log, "stream", func() { x.watch(c) }); err != nil {
			x.cancel(err)
			c.deaf() // the watcher has panicked, so unblock the reader here
		}
	})
	err = x.read(st, first, c)
	if cause := context.Cause(x.ctx); cause != nil && (ctx.Err() == nil || errors.As(cause, new(*api.Error))) {
		err = cause // the reason the reader was interrupted
	}
	if errors.Is(err, errLeaving) {
		return nil
	}
	return failEnd(err)
}

// failEnd is like fail, but returns nil for EOF and for a lost connection.
func failEnd(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) || connect.CodeOf(err) == connect.CodeCanceled {
		return nil
	}
	return fail(err)
}

func (x *session) greet() error {
	welcome, lost := x.w.Welcome()
	if x.ctx.Value(noNodesKey{}) != nil {
		welcome.Nodes = nil
	}
	m := &wire.SessionResponse{}
	m.Welcome = &pb.Welcome{NodeId: welcome.NodeID, ResumeToken: welcome.Resume, MaxCredit: api.MaxCredit,
		ManifestDigest: welcome.Digest, Nodes: welcome.Nodes}
	for _, ev := range lost {
		m.Revoked = append(m.Revoked, &pb.Revoked{TaskId: ev.TaskID, Epoch: ev.Epoch, Reason: ev.Reason})
	}
	return x.out.send(m)
}

// read handles messages until the agent closes the session or violates the protocol.
func (x *session) read(st duplex, m *wire.SessionRequest, c interrupter) error {
	m.Hello = nil
	answered := func() {}
	for {
		if err := x.message(m, answered); err != nil {
			return err
		}
		var err error
		if m, err = st.Receive(); err != nil {
			return err
		}
		answered = c.arrived()
	}
}

// message handles the fields of m in order. It invokes the callback answered after processing all of them.
func (x *session) message(m *wire.SessionRequest, answered func()) error {
	settling := false
	defer func() {
		if !settling {
			answered()
		}
	}()
	switch {
	case m.Hello != nil:
		return problem.OutOfOrder.Errorf("the session sent a second hello").WithHint("send hello only in the first message")
	case m.Credit < 0:
		return problem.NegativeCredit.Errorf("credit %d must not be negative", m.Credit)
	case len(m.Settle) > api.MaxBatch || len(m.Returned) > api.MaxCredit:
		return problem.BatchTooLarge.Errorf("message has %d settlements and %d returned tasks; the limits are %d and %d", len(m.Settle), len(m.Returned), api.MaxBatch, api.MaxCredit).WithHint("split the batch into several messages")
	case len(m.Started)+len(m.Progress) > api.MaxBatch:
		return problem.BatchTooLarge.Errorf("message has %d started tasks and %d progress reports; the combined limit is %d", len(m.Started), len(m.Progress), api.MaxBatch).WithHint("split the batch into several messages")
	}
	if m.Credit > 0 && !x.draining {
		if err := x.grant(m.Credit); err != nil {
			return err
		}
	}
	if len(m.Started)+len(m.Progress) > 0 {
		if err := x.claim(m); err != nil {
			return err
		}
	}
	if len(m.Settle) > 0 {
		select {
		case x.settle <- struct{}{}:
		case <-x.ctx.Done():
			return context.Cause(x.ctx)
		}
		settling = true
		x.settling.Add(1)
		x.workers.run(func() {
			defer x.settling.Done()
			defer func() { <-x.settle }()
			defer answered()
			if err := contain.Run(x.log, "stream", func() { x.settled(m) }); err != nil {
				x.cancel(err)
			}
		})
	}
	if len(m.Returned) > 0 {
		x.w.Return(heldOf(m.Returned))
	}
	if m.Drain {
		x.draining = true
		if x.endPush != nil {
			x.endPush()
		}
		x.mu.Lock()
		x.mu.credit = 0
		x.mu.Unlock()
		if w, ok := x.w.(interface{ Drain() }); ok {
			w.Drain()
		}
	}
	return nil
}

func (x *session) grant(n int64) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if n > api.MaxCredit || x.mu.credit+n > api.MaxCredit {
		return problem.CreditTooLarge.Errorf("adding %d to the current credit of %d exceeds the limit of %d", n, x.mu.credit, api.MaxCredit)
	}
	x.mu.credit += n
	select {
	case x.mu.more <- struct{}{}:
	default:
	}
	return nil
}

// spend deducts n sent tasks from the agent's credit. A drain request may already have set the credit to 0.
func (x *session) spend(n int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.credit = max(x.mu.credit-int64(n), 0)
}

func (x *session) credit() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.mu.credit
}

// claim forwards start and progress reports. It blocks the reader, which slows down an agent that
// reports faster than the shard leaders respond.
func (x *session) claim(m *wire.SessionRequest) error {
	list := slices.Grow(x.oneClaim[:0], len(m.Started)+len(m.Progress))
	defer clear(x.oneClaim[:])
	for _, c := range m.Started {
		list = append(list, api.HeldClaim{Held: api.Held{TaskID: c.TaskId, Epoch: c.Epoch}, Start: true})
	}
	for _, c := range m.Progress {
		p := c.Progress
		if len(p) == 0 {
			p = []byte("null")
		}
		list = append(list, api.HeldClaim{Held: api.Held{TaskID: c.TaskId, Epoch: c.Epoch}, Progress: p})
	}
	gone, err := x.w.Claim(x.ctx, list)
	if err != nil || len(gone) == 0 {
		return err
	}
	answer := &wire.SessionResponse{}
	answer.Revoked = revokedOf(gone)
	return x.out.send(answer)
}

// settled applies one batch of settlements and sends the response. If the session closes first, the batch may
// keep running for up to settleGrace.
func (x *session) settled(m *wire.SessionRequest) {
	list := m.Settle
	var verdicts []api.SettleVerdict
	err := contain.Call(x.log, "settlement", func() (err error) { verdicts, err = x.w.Settle(x.lasting, list); return err })
	var response struct { // one allocation
		message wire.SessionResponse
		settled pb.Settled
	}
	a := &response.settled
	a.Seq, a.Count = m.SettleSeq, uint32(len(list))
	for i := range list {
		switch {
		case err != nil:
			a.Verdicts = append(a.Verdicts, &pb.SettleVerdict{Index: uint32(i), Problem: wire.ProblemOf(problem.From(err))})
		case verdicts[i].Error != nil || verdicts[i].Replayed || verdicts[i].State != "completed":
			v := &verdicts[i]
			a.Verdicts = append(a.Verdicts, &pb.SettleVerdict{Index: uint32(i), State: v.State, Replayed: v.Replayed, Problem: wire.ProblemOf(v.Error), Reason: v.Reason})
		}
	}
	response.message.Settled = a
	if x.out.send(&response.message) != nil {
		x.cancel(nil)
	}
}

// push leases tasks and sends them while the agent has credit. It gives back tasks that it cannot send.
func (x *session) push(ctx context.Context) {
	defer close(x.pushed)
	var poll poll
	defer poll.stop()
	for !x.nodeLeaves() {
		credit := x.credit()
		if credit == 0 {
			select {
			case <-x.mu.more:
				continue
			case <-ctx.Done():
				return
			case <-x.w.Leaving():
				return
			}
		}
		got, err := x.w.Take(poll.context(ctx), int(min(credit, api.MaxBatch)))
		if len(got) == 0 && ctx.Err() != nil {
			return
		}
		if err != nil {
			x.cancel(err)
			return
		}
		x.spend(len(got))
		for len(got) > 0 {
			k := fitting(got)
			if x.out.send(&wire.SessionResponse{Tasks: got[:k]}) != nil {
				x.giveBack(got)
				x.cancel(nil)
				return
			}
			got = got[k:]
		}
	}
}

func (x *session) nodeLeaves() bool {
	select {
	case <-x.w.Leaving():
		return true
	default:
		return false
	}
}

// poll holds a context with a timeout that many calls of Worker.Take share. Without it, each lease call would
// create its own.
type poll struct {
	ctx    context.Context
	cancel context.CancelFunc
	began  time.Time
}

// context returns a child of parent that has at least half of pollTimeout left.
func (p *poll) context(parent context.Context) context.Context {
	if p.ctx == nil || time.Since(p.began) > pollTimeout/2 {
		p.stop()
		p.ctx, p.cancel = context.WithTimeout(parent, pollTimeout)
		p.began = time.Now()
	}
	return p.ctx
}

func (p *poll) stop() {
	if p.cancel != nil {
		p.cancel()
	}
}

// fitting returns how many of the tasks fit in one message.
func fitting(list []api.Lease) int {
	size := 0
	for i := range list {
		size += len(list[i].Input) + len(list[i].Context) + len(list[i].Description) + 200
		if c := list[i].Checkpoint; c != nil {
			size += len(c.State)
		}
		if h := list[i].Handoff; h != nil {
			size += len(h.Context)
		}
		for k := range list[i].Pitfalls {
			size += len(list[i].Pitfalls[k].Error) + len(list[i].Pitfalls[k].Fix) + 200
		}
		if size > maxPushBytes && i > 0 {
			return i
		}
	}
	return len(list)
}

func (x *session) giveBack(list []api.Lease) {
	back := make([]api.Held, len(list))
	for i := range list {
		back[i] = api.Held{TaskID: list[i].TaskID, Epoch: list[i].Epoch}
	}
	x.w.Return(back)
}

var errLeaving = errors.New("the node is shutting down")

// watch sends task events to the agent, and closes the session when the node requires it.
func (x *session) watch(c interrupter) {
	leaving := x.w.Leaving()
	var over <-chan time.Time
	var pushed <-chan struct{}
	for {
		select {
		case <-x.ctx.Done():
			c.deaf() // the reader may be blocked on an idle agent
			return
		case <-x.w.Over():
			x.cancel(x.w.Why())
		case <-x.w.Told():
			list, err := x.w.Events(api.MaxBatch)
			if err != nil {
				x.cancel(err)
			} else if len(list) > 0 && x.out.send(eventsResponse(list)) != nil {
				x.cancel(nil)
			}
		case <-leaving:
			leaving = nil
			pushed = x.pushed
			over = time.After(leaveGrace)
		case <-pushed: // the agent reads nothing after the drain message, so a later task would be lost
			pushed = nil
			over = time.After(leaveGrace)
			m := &wire.SessionResponse{}
			if m.Drain = true; x.out.send(m) != nil {
				x.cancel(nil)
			}
		case <-over:
			x.cancel(errLeaving)
		}
	}
}

// eventsResponse converts events to a response message.
func eventsResponse(list []api.SessionEvent) *wire.SessionResponse {
	m := &wire.SessionResponse{}
	for _, ev := range list {
		if ev.Type == api.EventRecall {
			m.Recall = append(m.Recall, &pb.Claim{TaskId: ev.TaskID, Epoch: ev.Epoch})
		} else {
			m.Revoked = append(m.Revoked, &pb.Revoked{TaskId: ev.TaskID, Epoch: ev.Epoch, Reason: ev.Reason})
		}
	}
	return m
}

// leaveGrace is how long a session stays open after the node starts to shut down. In that time the agent
// should open a session on another node, which invalidates the session on this node.
const leaveGrace = time.Second
