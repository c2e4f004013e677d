package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/client/internal/hostclock"
)

// errNodeLeaves ends a session when its node shuts down.
var errNodeLeaves = errors.New("client: the node is shutting down")

// Link carries the messages of one session. A Connect stream implements it. One goroutine at a time
// calls Send, while another calls Receive. Both must fail once the link's context is done.
type Link interface {
	Send(*wire.SessionRequest) error
	Receive() (*wire.SessionResponse, error)
	CloseRequest() error
	CloseResponse() error
}

// route selects the node for an agent's next session and opens the session.
type route interface {
	open(ctx context.Context) (Link, error)
	node() string             // the current node
	classify(err error) error // classifies a session's error, possibly as non-retryable
	next()
	learn(addrs []string)
	alone() bool // whether this is the only node
}

// networkRoute is the route to nodes over the network.
type networkRoute struct {
	nodeCursor
	c *Client
	l *streamConn
	w *worker

	token   string                   // of the last session
	renewAt atomic.Pointer[endpoint] // the session's node, or the last to acknowledge a renewal
}

func (r *networkRoute) renew(ctx context.Context, request renewal) (time.Time, error) {
	return r.c.renewAnywhere(ctx, &r.renewAt, request)
}

func (r *networkRoute) learn(addrs []string) {
	r.c.working.Store(true)
	r.renewAt.Store(r.at)
	r.nodeCursor.learn(addrs)
}

func (r *networkRoute) open(ctx context.Context) (Link, error) {
	r.token = r.c.tokens.current()
	st, err := open[wire.SessionRequest, wire.SessionResponse](ctx, r.c, r.l, r.url(), pb.WorkSessionProcedure)
	if !errors.Is(err, errNoStreams) {
		if err == nil {
			r.w.polls.Store(false)
		}
		return st, err
	}
	if !r.w.polls.Swap(true) {
		r.w.cfg.Logger.Warn("a proxy does not pass streams; falling back to long polls", "layer", "L2", "agent", r.w.cfg.Manifest.AgentID, "node", r.url(),
			"hint", "for lower latency, see quorate help reverse-proxy")
	}
	return pollSession(ctx, r.w.renewing, r.c, r.at, &r.w.cfg), nil
}

func (r *networkRoute) classify(err error) error {
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Code == "unexpected_answer" {
		r.l.http2At = "" // the probe may have got a proxy's page
	}
	return r.nodeCursor.classify(r.c.reclassify(err, r.token))
}

func (r *networkRoute) node() string { return r.url() }

// session runs one connection. It sends a hello with the held leases, then exchanges messages until
// the connection breaks or a drain completes.
func (w *worker) session(ctx context.Context, r route) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	st, err := r.open(ctx)
	if err != nil {
		return err
	}
	defer func() {
		cancel()
		_ = st.CloseResponse()
	}()
	defer context.AfterFunc(ctx, func() { _ = st.CloseRequest() })() // net/http checks ctx only after the request body ends
	if err := st.Send(w.hello()); err != nil && !errors.Is(err, io.EOF) {
		return problemOf(err)
	}
	first, err := w.welcome(st, cancel)
	w.noteHello(err)
	if err != nil {
		return problemOf(err)
	}
	r.learn(first.Welcome.Nodes)
	w.mu.Lock()
	w.mu.token = first.Welcome.ResumeToken
	w.mu.Unlock()
	w.skipForeign(first.Revoked)
	var writer sync.WaitGroup
	writer.Go(func() {
		err := w.write(ctx, st)
		if errors.Is(err, io.EOF) { // the node ended the session; the reader gets the reason
			select {
			case <-ctx.Done():
			case <-time.After(helloTimeout):
			}
		}
		if err != nil {
			cancel()
		}
	})
	err = w.read(st, first)
	cancel()
	writer.Wait()
	return problemOf(err)
}

// helloTimeout is the timeout for the node's welcome. The node first checks the agent's leases with
// the shard leaders.
const helloTimeout = 15 * time.Second

// welcome reads the first message.
func (w *worker) welcome(st Link, cancel func()) (*wire.SessionResponse, error) {
	late := time.AfterFunc(helloTimeout, cancel)
	defer late.Stop()
	m, err := st.Receive()
	if err != nil {
		return nil, err
	}
	if m.Welcome == nil {
		return nil, api.Errorf(502, 2, "unexpected_answer", api.RetryNo, "the session did not begin with a welcome message")
	}
	return m, nil
}

// maxUnansweredHellos limits how many session_fenced errors the worker attributes to its own delayed hellos.
// Without a limit, two processes with the same ID could keep fencing each other while nodes are
// down.
const maxUnansweredHellos = 3

// noteHello counts unanswered hellos. A frozen node may process them later, and each one then fences
// the agent's current session.
func (w *worker) noteHello(err error) {
	if err == nil || errors.As(problemOf(err), new(*api.Error)) || errors.Is(err, syscall.ECONNREFUSED) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.unansweredHellos = min(w.mu.unansweredHellos+1, maxUnansweredHellos)
}

// maybeSelfFenced reports whether one of the agent's own delayed hellos may have fenced the session. If so,
// it decrements their count.
func (w *worker) maybeSelfFenced() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.unansweredHellos == 0 {
		return false
	}
	w.mu.unansweredHellos--
	return true
}

// hello returns a session's first message, which lists the held leases. It also requeues all
// unacknowledged settlements. If one may be late, the agent asks for no task until the node has responded: it would
// get the same task with a new epoch, which invalidates the result.
func (w *worker) hello() *wire.SessionRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	for seq, list := range w.mu.flight {
		w.mu.settle = append(w.mu.settle, list...)
		delete(w.mu.flight, seq)
	}
	w.resume(time.Time{})
	h := &pb.Hello{AgentId: w.cfg.Manifest.AgentID, Manifest: w.manifest, ResumeToken: w.mu.token}
	if m := w.cfg.Manifest; w.cfg.Version != nil {
		m.Version = w.cfg.Version()
		h.Manifest, _ = json.Marshal(m) // newWorker has encoded the other fields
	}
	h.Held = claimsOf(w.mu.returned) // the node would expire them otherwise, which uses an attempt
	waiting := 0
	now := time.Since(w.origin) + hostclock.Skipped()
	for _, x := range w.mu.held {
		h.Held = append(h.Held, &pb.Claim{TaskId: x.id, Epoch: x.epoch})
		if !x.ended && !x.credited {
			waiting++
		} else if x.ended && now-x.received-x.skipped >= mayExpireAfter {
			w.mu.resending = true
		}
	}
	w.mu.grant, w.mu.owed = max(int64(w.cfg.Credit-waiting), 0), 0
	w.mu.drained = false
	m := &wire.SessionRequest{}
	m.Hello = h
	if w.wantsTasks() {
		m.Credit, w.mu.grant = w.mu.grant, 0
	}
	w.poke()
	return m
}

// read processes messages from the node.
func (w *worker) read(st Link, m *wire.SessionResponse) error {
	for {
		for _, r := range m.Revoked {
			w.revoke(r.TaskId, r.Epoch, r.Reason)
		}
		if s := m.Settled; s != nil {
			var refused map[uint32]*api.Error
			for _, v := range s.Verdicts {
				if v.Reason != "" {
					w.logRejection(s.Seq, v.Index, v.Reason)
				}
				if v.Problem != nil {
					if refused == nil {
						refused = map[uint32]*api.Error{}
					}
					refused[v.Index] = wire.ErrorOf(v.Problem)
				}
			}
			w.answered(s.Seq, refused)
		}
		if len(m.Tasks) > 0 {
			w.take(m.Tasks)
		}
		for _, r := range m.Recall {
			w.recall(r.TaskId, r.Epoch)
		}
		if m.Drain {
			return errNodeLeaves
		}
		var err error
		if m, err = st.Receive(); err != nil {
			return err
		}
	}
}

// write sends pending messages until the session ends or a drain completes.
func (w *worker) write(ctx context.Context, st Link) error {
	for starts := false; ; {
		m, last := w.message(starts)
		starts = false
		if m != nil {
			if err := st.Send(m); err != nil {
				return err
			}
			continue // there may be more
		}
		if last {
			return st.CloseRequest()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.wake:
		case <-w.starts.C:
			starts = true
		}
	}
}

// message returns the next message to send, or nil if nothing is pending. last reports that the
// drain is complete.
func (w *worker) message(starts bool) (m *wire.SessionRequest, last bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.resending && len(w.mu.settle)+len(w.mu.flight) == 0 {
		w.mu.resending = false
	}
	if !starts && !w.mu.draining && w.mu.grant <= 0 && len(w.mu.kept)+len(w.mu.reports)+len(w.mu.returned)+len(w.mu.settle) == 0 {
		return nil, false // the common case after a send, which needs no allocation
	}
	m = &wire.SessionRequest{}
	some := false
	if w.wantsTasks() && w.mu.grant > 0 {
		m.Credit, w.mu.grant, some = w.mu.grant, 0, true
	}
	if w.mu.draining && !w.mu.drained {
		m.Drain, w.mu.drained, some = true, true, true
	}
	if len(w.mu.kept) > 0 {
		k := min(len(w.mu.kept), api.MaxBatch/2)
		m.Started, w.mu.kept, some = claimsOf(w.mu.kept[:k]), w.mu.kept[k:], true
	} else if starts && len(w.mu.young) > 0 {
		m.Started = w.startedNow()
		some = some || len(m.Started) > 0
	}
	if starts && len(w.mu.young) > 0 {
		w.starts.Reset(startedAfter)
	}
	for id, p := range w.mu.reports {
		if len(m.Progress) == api.MaxBatch-len(m.Started) {
			break
		}
		m.Progress = append(m.Progress, &pb.Claim{TaskId: p.TaskID, Epoch: p.Epoch, Progress: p.Progress})
		delete(w.mu.reports, id)
		some = true
	}
	if len(w.mu.returned) > 0 {
		m.Returned, w.mu.returned, some = claimsOf(w.mu.returned), nil, true
	}
	if len(w.mu.settle) > 0 && len(w.mu.flight) < settlesInFlight {
		k, bytes := 0, 0
		for k < len(w.mu.settle) && k < api.MaxBatch && (k == 0 || bytes+payload(&w.mu.settle[k]) <= settleBytes) {
			bytes += payload(&w.mu.settle[k])
			k++
		}
		list := w.mu.settle[:k:k]
		w.mu.settle = w.mu.settle[k:]
		if len(w.mu.settle) == 0 {
			w.mu.settle = nil
		}
		w.mu.seq++
		w.mu.flight[w.mu.seq] = list
		m.Settle, m.SettleSeq, some = list, w.mu.seq, true // list is not modified until it is acknowledged
	}
	if !some {
		return nil, w.mu.draining && len(w.mu.held) == 0
	}
	return m, false
}

func payload(s *api.Settlement) int { return len(s.Result) + len(s.Error) + len(s.OutputPatch) }

// startedNow returns claims for running tasks that have not been reported as started. Call with the
// lock held.
func (w *worker) startedNow() []*pb.Claim {
	var list []api.Held
	rest := w.mu.young[:0]
	for _, h := range w.mu.young {
		switch {
		case h.ended || w.mu.held[h.id] != h:
		case len(list) == api.MaxBatch:
			rest = append(rest, h)
		default:
			list = append(list, api.Held{TaskID: h.id, Epoch: h.epoch})
		}
	}
	clear(w.mu.young[len(rest):])
	w.mu.young = rest
	return claimsOf(list)
}
