package durable

import (
	"context"
	"io"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// lastTokens is the longest that unsent tokens delay a step. Readers get them with its value anyway.
const lastTokens = 2 * time.Second

// Stream is a [Step] whose value is the text that write writes. Readers of [Handle.Stream] get each
// write at once. If write runs again, they are told to discard its earlier text. Bytes that are not
// UTF-8 become U+FFFD.
//
// After the first text, a timeout or a broken connection is no outage, because the call may have been charged. By
// default, write then runs at most six times. A refused connection or an outage's HTTP status is still an outage.
func Stream[In any](ctx context.Context, name string, write func(context.Context, In, io.Writer) error, in In, options ...Option) (string, error) {
	set, err := stepSettings(name, forStep, options)
	if err != nil {
		return "", err
	}
	s, err := beginStep(ctx, name, &set, in)
	if err != nil {
		return "", err
	}
	defer s.end()
	text, err := compute(ctx, s, &set, true, func(ctx context.Context) (string, error) {
		w := &tokens{written: make(chan struct{}, 1)}
		s.tokens.Store(w)
		sending, stop := context.WithCancel(s.run.requests)
		var sender sync.WaitGroup
		defer sender.Wait()
		defer stop()
		defer context.AfterFunc(ctx, stop)() // write may be abandoned
		piece := s.run.firstPiece(s.name)
		sender.Go(func() { s.run.sendTokens(sending, w, piece) })
		err := write(ctx, in, w)
		if err == nil {
			err = ctx.Err() // a source that was cut off may look finished
		}
		text, tooLarge := w.close()
		if tooLarge != nil {
			return "", tooLarge
		}
		if err == nil {
			defer time.AfterFunc(lastTokens, stop).Stop()
			sender.Wait()
		}
		return text, err
	})
	return inTurn(s, text, err)
}

// firstPiece numbers the runs of a step's function within the attempt.
func (r *run) firstPiece(name string) api.LogPiece {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.streams[name]++
	return api.LogPiece{AgentID: r.AgentID, Epoch: r.Lease.Epoch, Step: name, Run: r.mu.streams[name] - 1}
}

// sendTokens sends new text whenever no request is in flight, until all is sent or ctx ends.
func (r *run) sendTokens(ctx context.Context, w *tokens, p api.LogPiece) {
	for {
		var closed bool
		if p.Text, closed = w.from(p.Offset); p.Text == "" {
			if closed {
				return
			}
			select {
			case <-w.written:
				continue
			case <-ctx.Done():
				return
			}
		}
		kept, err := persist(ctx, r, func(ctx context.Context) (api.LogKept, error) { return r.store.AppendLog(ctx, r.Lease.TaskID, p) })
		if err != nil {
			if e := rejection(err); e != nil && !leaseLost(e) {
				r.log.Warn("readers get this stream's text only when its step has finished", "layer", "L1", "task", r.Lease.TaskID, "step", p.Step, "error", err)
			}
			return
		}
		if kept.Next == p.Offset && !pause(ctx, retryPause) { // the node took nothing
			return
		}
		p.Offset = max(min(kept.Next, p.Offset+int64(len(p.Text))), 0)
	}
}

// tokens collects the text of a stream. It is safe for concurrent use.
type tokens struct {
	written chan struct{} // capacity 1

	mu      sync.Mutex
	text    []byte // valid UTF-8
	partial []byte // the beginning of a character that the next write may complete
	closed  bool
	err     error // the text is too large
}

func (w *tokens) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return 0, io.ErrClosedPipe
	}
	if w.err != nil || len(w.text)+len(p) > api.MaxStepValueBytes {
		w.err = client.Permanent(errValueTooLarge)
		return 0, w.err
	}
	rest := append(w.partial, p...)
	for len(rest) > 0 && utf8.FullRune(rest) {
		c, size := utf8.DecodeRune(rest)
		w.text, rest = utf8.AppendRune(w.text, c), rest[size:]
	}
	w.partial = append(w.partial[:0], rest...)
	w.notify()
	return len(p), nil
}

// hasText is false if w is nil.
func (w *tokens) hasText() bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.text) > 0
}

func (w *tokens) notify() {
	select {
	case w.written <- struct{}{}:
	default:
	}
}

// close returns the whole text.
func (w *tokens) close() (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for range w.partial {
		w.text = utf8.AppendRune(w.text, utf8.RuneError)
	}
	w.partial, w.closed = nil, true
	w.notify()
	return string(w.text), w.err
}

// from returns up to api.MaxLogBytes of text from offset on.
func (w *tokens) from(offset int64) (text string, closed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	end := min(len(w.text), int(offset)+api.MaxLogBytes)
	for end < len(w.text) && !utf8.RuneStart(w.text[end]) {
		end--
	}
	return string(w.text[offset:end]), w.closed
}
