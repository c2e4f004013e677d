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
)

// taskLog keeps the last api.MaxLogBytes of an attempt's log, so that it can resend them to another node.
type taskLog struct {
	mu    sync.Mutex
	text  []byte
	start int64 // offset of text
}

func (l *taskLog) write(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, strings.ToValidUTF8(text, "\uFFFD")...)
	cut := max(len(l.text)-api.MaxLogBytes, 0)
	for cut < len(l.text) && !utf8.RuneStart(l.text[cut]) {
		cut++
	}
	l.text, l.start = l.text[cut:], l.start+int64(cut)
}

func (l *taskLog) from(sent int64) api.LogPiece {
	l.mu.Lock()
	defer l.mu.Unlock()
	offset := max(sent, l.start)
	return api.LogPiece{Offset: offset, Text: string(l.text[offset-l.start:]), More: offset > l.start}
}

// uploadLog sends new text until closed is closed and everything is sent, or ctx ends.
func (a *Attempt) uploadLog(ctx context.Context, closed <-chan struct{}) {
	for sent, last := int64(0), false; !last; {
		select {
		case <-closed:
			last = true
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
