package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// Limits.
const (
	MaxJobs     = 16 // running on one node, per method
	minChunk    = 16 << 10
	maxChunk    = 1 << 20
	fastChunk   = 250 * time.Millisecond // the chunk size doubles below this round trip, and halves above twice it
	chunkWait   = time.Second            // how long a pull waits for output
	idleTimeout = time.Minute
	maxRetries  = 5 // of one pull
	retryPause  = 200 * time.Millisecond
)

// ErrUnsupported means that the other node runs a release without the method.
var ErrUnsupported = errors.New("transfer: the node does not support the request")

// pull requests a job's output from Offset on. At offset 0, it starts the job if necessary.
type pull struct {
	Job    uint64          `json:"job"`
	Input  json.RawMessage `json:"input,omitempty"`
	Offset int64           `json:"offset"`
	Max    int             `json:"max"` // 0 ends the job
}

// A response starts with one of these bytes, followed by output.
const (
	more byte = iota
	last
)

// job holds the output that the caller has not confirmed, so a pull can be repeated.
type job struct {
	ctx    context.Context
	cancel context.CancelFunc
	idle   *time.Timer

	mu      sync.Mutex
	buf     []byte // at most maxChunk bytes
	offset  int64  // of buf
	done    bool
	err     error
	changed chan struct{} // closed and replaced when a field above changes
}

func (j *job) notify() {
	close(j.changed)
	j.changed = make(chan struct{})
}

// await releases the lock until something changes. It returns false if ctx ends first.
func (j *job) await(ctx context.Context) bool {
	changed := j.changed
	j.mu.Unlock()
	defer j.mu.Lock()
	select {
	case <-changed:
		return true
	case <-ctx.Done():
		return false
	}
}

// Write implements io.Writer. It blocks while the buffer is full.
func (j *job) Write(p []byte) (n int, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for n < len(p) {
		if k := min(len(p)-n, maxChunk-len(j.buf)); k > 0 {
			j.buf, n = append(j.buf, p[n:n+k]...), n+k
			j.notify()
		} else if !j.await(j.ctx) {
			return n, j.ctx.Err()
		}
	}
	return n, nil
}

func (j *job) finish(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.done, j.err = true, err
	j.notify()
}

func (j *job) read(ctx context.Context, q pull) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, chunkWait)
	defer cancel()
	j.mu.Lock()
	defer j.mu.Unlock()
	if confirmed := q.Offset - j.offset; confirmed > 0 && confirmed <= int64(len(j.buf)) {
		j.buf, j.offset = append(j.buf[:0], j.buf[confirmed:]...), q.Offset
		j.notify()
	}
	for len(j.buf) == 0 && !j.done && j.await(ctx) {
	}
	switch k := min(len(j.buf), q.Max); {
	case j.err != nil:
		return nil, j.err
	case j.offset != q.Offset:
		return nil, problem.Malformed.Errorf("transfer: offset %d, want %d", q.Offset, j.offset)
	case j.done && k == len(j.buf):
		return append([]byte{last}, j.buf...), nil
	default:
		return append([]byte{more}, j.buf[:k]...), nil
	}
}

// server runs the jobs of one method.
type server struct {
	r   *route.Router
	run func(ctx context.Context, input []byte, w io.Writer) error

	mu   sync.Mutex
	jobs map[uint64]*job
}

// Serve registers run as the job of the method m.
func Serve[Q any](r *route.Router, m route.Method, run func(context.Context, Q, io.Writer) error) {
	s := &server{r: r, jobs: map[uint64]*job{}, run: func(ctx context.Context, input []byte, w io.Writer) error {
		var q Q
		if err := json.Unmarshal(input, &q); err != nil {
			return problem.Malformed.Errorf("peer request: %v", err)
		}
		return run(ctx, q, w)
	}}
	r.HandleBytes(m, func(ctx context.Context, _ uint64, body []byte) ([]byte, error) {
		return route.EncodeResponse(s.serve(ctx, body)), nil
	})
}

func (s *server) serve(ctx context.Context, body []byte) ([]byte, error) {
	var q pull
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, problem.Malformed.Errorf("peer request: %v", err)
	}
	if q.Max <= 0 {
		s.end(q.Job)
		return nil, nil
	}
	j, err := s.find(q)
	if err != nil {
		return nil, err
	}
	return j.read(ctx, q)
}

// find returns q's job, and starts it if q is its first pull.
func (s *server) find(q pull) (*job, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch j := s.jobs[q.Job]; {
	case j != nil:
		j.idle.Reset(idleTimeout)
		return j, nil
	case q.Input == nil:
		return nil, problem.NodeUnreachable.Errorf("node %s restarted or gave up during the transfer", s.r.ID.NodeID)
	case len(s.jobs) >= MaxJobs:
		return nil, problem.NodeUnreachable.Errorf("node %s is already serving %d transfers", s.r.ID.NodeID, MaxJobs)
	}
	j := &job{changed: make(chan struct{}), idle: time.AfterFunc(idleTimeout, func() { s.end(q.Job) })}
	j.ctx, j.cancel = context.WithCancel(s.r.Ctx)
	s.jobs[q.Job] = j
	s.r.Background(func() {
		j.finish(contain.Call(s.r.Cfg.Logger, "transfer", func() error { return s.run(j.ctx, q.Input, j) }))
	})
	return j, nil
}

func (s *server) end(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.jobs[id]; j != nil {
		j.cancel()
		j.idle.Stop()
		delete(s.jobs, id)
	}
}

// Fetch runs the job of the method m on a peer, and copies its output to w.
func Fetch(ctx context.Context, r *route.Router, raftID uint64, m route.Method, input any, w io.Writer) (err error) {
	q := pull{Job: r.Random(), Max: minChunk}
	if q.Input, err = json.Marshal(input); err != nil {
		return problem.Internal(err)
	}
	call := func(ctx context.Context, q pull) ([]byte, error) {
		body, _ := json.Marshal(q) // cannot fail: plain fields and valid JSON
		return r.CallRaw(ctx, raftID, m, body)
	}
	defer r.Background(func() { _, _ = call(r.Ctx, pull{Job: q.Job}) }) // if this is lost, the job times out
	for failures := 0; ; {
		began := time.Now()
		b, err := call(ctx, q)
		if took := time.Since(began); err == nil && took < fastChunk {
			q.Max = min(2*q.Max, maxChunk)
		} else if took > 2*fastChunk {
			q.Max = max(q.Max/2, minChunk)
		}
		switch {
		case err == nil && len(b) > 0:
			if len(b) > 1 {
				_, err = w.Write(b[1:])
			}
			if err != nil || b[0] == last {
				return err
			}
			q.Offset, q.Input, failures = q.Offset+int64(len(b)-1), nil, 0
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, new(*peer.RemoteError)):
			return ErrUnsupported
		case errors.As(err, new(*api.Error)), errors.Is(err, problem.ErrNotLeader):
			return err
		case failures == maxRetries:
			return problem.NodeUnreachable.Errorf("node %s does not respond: %v", r.NodeName(raftID), err)
		}
		failures++
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
}
