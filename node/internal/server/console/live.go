package console

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
)

// Open pages are notified of changes at most once per beat interval. They are also notified every restBeats
// intervals, because progress and heartbeats create no audit record. Rendering a page takes about 10 ms,
// while sending a cached copy takes a fraction of a millisecond. If many different pages are open,
// notifications slow down so that at most pagesABeat pages are rendered per interval on average.
const (
	beat         = 2 * time.Second
	restBeats    = 5
	pagesABeat   = 8
	copiesAsPage = 32
)

// changeNotifier notifies open pages of changes. One goroutine polls the size of the audit logs. It starts
// when the first listener joins and stops when the last one leaves.
type changeNotifier struct {
	mu        sync.Mutex
	listeners int
	stop      func()        // stops the goroutine and waits for it
	changed   chan struct{} // closed at each change
	moment    string        // ID of the last change
}

// join adds a listener. The returned function next gives a channel that is closed at the next change, and the
// ID of the last change.
func (p *changeNotifier) join(log *slog.Logger, sizes func(context.Context) uint64, pages *pageCache) (next func() (<-chan struct{}, string), leave func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listeners++; p.listeners == 1 {
		ctx, cancel := context.WithCancel(context.Background())
		p.changed = make(chan struct{})
		var running contain.Group
		running.Go(func() { contain.Loop(ctx, log, "console updates", func() { p.run(ctx, sizes, pages) }) })
		p.stop = func() { cancel(); running.Wait(); pages.begin("") }
	}
	next = func() (<-chan struct{}, string) {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.changed, p.moment
	}
	return next, func() {
		p.mu.Lock()
		p.listeners--
		stop := p.stop
		last := p.listeners == 0
		p.mu.Unlock()
		if last {
			stop()
		}
	}
}

// pace returns the minimum number of beat intervals until the next notification, given the number of pages
// rendered for the previous notification.
func (p *changeNotifier) pace(rendered int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return (rendered + p.listeners/copiesAsPage + pagesABeat - 1) / pagesABeat
}

func (p *changeNotifier) run(ctx context.Context, sizes func(context.Context) uint64, pages *pageCache) {
	t := time.NewTicker(beat)
	defer t.Stop()
	for last, rested := sizes(ctx), 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		now := sizes(ctx)
		if rested++; now == last && rested < restBeats || rested < p.pace(pages.rendered()) {
			continue
		}
		last, rested = now, 0
		// Use a timestamp as the ID, so that it does not collide with IDs that a page got from other nodes.
		moment := strconv.FormatInt(time.Now().UnixNano(), 36)
		pages.begin(moment)
		p.mu.Lock()
		if ctx.Err() == nil {
			close(p.changed)
			p.changed, p.moment = make(chan struct{}), moment
		}
		p.mu.Unlock()
	}
}

// sizes returns the total number of audit records on this node.
func (s *server) sizes(ctx context.Context) (sum uint64) {
	heads, err := audit.HeadsOp.Unchecked(ctx, s.table, audit.HeadsQuery{})
	if err != nil {
		return 0 // pages still get the periodic notification
	}
	for _, h := range heads.Heads {
		sum += h.Size
	}
	return sum
}

// events serves the event stream that tells a page when to reload.
func (s *server) events(w http.ResponseWriter, r *http.Request) {
	limiter.StopTracking(r.Context())
	ctx, leave, err := s.enter(r, s.table.Named("events"))
	if err == nil {
		defer leave()
		var out func()
		if out, err = s.cfg.Gate.Enter(ops.HostOf(r.RemoteAddr), ""); err == nil {
			defer out()
		}
	}
	if err != nil {
		w.WriteHeader(problem.From(err).Status)
		return
	}
	next, gone := s.pulse.join(s.cfg.Logger, s.sizes, &s.shared)
	defer gone()
	w.Header().Set("Content-Type", "text/event-stream")
	rc := http.NewResponseController(w)
	for first := true; ; first = false {
		changed, moment := next()
		said := "event: changed\ndata: " + moment + "\n\n"
		if first {
			said = ": listening\n\n"
		}
		if _, err := io.WriteString(w, said); err != nil || rc.Flush() != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}
