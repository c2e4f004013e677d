package durable

import (
	"context"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

const (
	uploadInterval = 200 * time.Millisecond
	lastUpload     = 8 * time.Second // the longest that the final upload delays an outcome
	maxHold        = time.Second     // a handler may never reach its saved steps
)

// taskLog keeps the last api.MaxLogBytes of an attempt's log, so that it can resend them to another node.
type taskLog struct {
	mu    sync.Mutex
	text  []byte
	start int64 // offset of text

	// A replay holds text back until the next operation shows whether an earlier run has written it.
	replaying bool
	held      []byte
	heldSince time.Time
}

func (l *taskLog) write(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.held) == 0 {
		l.heldSince = time.Now()
	}
	if l.held = append(l.held, strings.ToValidUTF8(text, "\uFFFD")...); !l.replaying || len(l.held) > api.MaxLogBytes {
		l.flush()
	}
}

func (l *taskLog) dropHeld() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = nil
}

// endReplay keeps the held text and all later text. a may be nil.
func (a *Attempt) endReplay() {
	if a != nil {
		a.log.mu.Lock()
		defer a.log.mu.Unlock()
		a.log.replaying = false
		a.log.flush()
	}
}

// flush appends the held text. Call with the lock held.
func (l *taskLog) flush() {
	l.text, l.held = append(l.text, l.held...), nil
	cut := max(len(l.text)-api.MaxLogBytes, 0)
	for cut < len(l.text) && !utf8.RuneStart(l.text[cut]) {
		cut++
	}
	l.text, l.start = l.text[cut:], l.start+int64(cut)
}

func (l *taskLog) from(sent int64) api.LogPiece {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.heldSince) > maxHold {
		l.flush()
	}
	offset := max(sent, l.start)
	return api.LogPiece{Offset: offset, Text: string(l.text[offset-l.start:]), More: offset > l.start}
}

// uploadLog sends new text until closed is closed and everything is sent, or ctx ends.
func (a *Attempt) uploadLog(ctx context.Context, closed <-chan struct{}) {
	for sent, last := int64(0), false; !last; {
		select {
		case <-closed:
			last = true
			a.endReplay()
		case <-time.After(uploadInterval):
		}
		p := a.log.from(sent)
		if p.Text == "" && (!last || p.Offset == 0) {
			continue
		}
		p.AgentID, p.Epoch, p.Last = a.AgentID, a.Epoch, last
		kept, err := persist(ctx, a.app, func(ctx context.Context) (api.LogKept, error) { return a.app.client.AppendLog(ctx, a.ID, p) })
		if err != nil {
			a.app.log.Warn("cannot upload the task's log", "layer", "L1", "task", a.ID, "error", err)
			return
		}
		if sent = min(kept.Next, p.Offset+int64(len(p.Text))); p.More && sent < p.Offset { // this node lacks earlier text
			last = false
		}
	}
}
