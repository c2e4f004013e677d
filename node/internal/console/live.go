package console

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// How often open pages are told that something changed: at most once in a beat, and
// once in every restBeats of them anyway, because progress and heartbeats leave no
// record. To render a page costs some ten milliseconds, and to send a copy a fraction of one.
// So they are told less often when they look at many different things: as if no more than
// pagesABeat were rendered in each beat.
const (
	beat         = 2 * time.Second
	restBeats    = 5
	pagesABeat   = 8
	copiesAsPage = 32
)

// pulse tells all open pages of changes. While there is one, a single goroutine, which
// the first listener starts and the last one ends, looks at how long the audit logs are.
type pulse struct {
	mu        sync.Mutex
	listeners int
	stop      func()        // ends the goroutine and waits for it
	changed   chan struct{} // closed at each change
	moment    string        // of the last change
}

// join has a page listen. next gives the channel of the next change, and the moment of the last.
func (p *pulse) join(log *slog.Logger, sizes func(context.Context) uint64, pages *shared) (next func() (<-chan struct{}, string), leave func()) {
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

// pace is how many beats open pages wait at least, after so many were rendered.
func (p *pulse) pace(rendered int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return (rendered + p.listeners/copiesAsPage + pagesABeat - 1) / pagesABeat
}

func (p *pulse) run(ctx context.Context, sizes func(context.Context) uint64, pages *shared) {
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
		// A time is unlike the moments of other nodes, which a page may have heard of.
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

// sizes adds up how many audit records this node has.
func (s *server) sizes(ctx context.Context) (sum uint64) {
	heads, err := s.b.LedgerHeads(ctx)
	if err != nil {
		return 0 // pages hear of the rest
	}
	for _, h := range heads {
		sum += h.Size
	}
	return sum
}

// events tells a page when to ask for itself again.
func (s *server) events(w http.ResponseWriter, r *http.Request) {
	ctx, leave, err := s.enter(r, s.known["events"])
	if err == nil {
		defer leave()
		var out func()
		if out, err = s.cfg.Gate.Enter(hostOf(r), ""); err == nil {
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

func hostOf(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}
