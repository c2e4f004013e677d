package execagent

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// Timings for uploading a command's output.
const (
	uploadInterval = time.Second
	uploadTimeout  = 5 * time.Second // timeout of one upload; also the longest delay of shutdown
)

// logUploader buffers the tail of a command's output and uploads it to the task log. It sends
// nothing if the command writes nothing, and the task does not wait for the upload.
type logUploader struct {
	a     *Agent
	task  string
	epoch uint64
	over  chan struct{} // closed when the command has ended
	mu    struct {
		sync.Mutex
		begun bool
		from  int64  // bytes written before text
		text  []byte // the last api.MaxLogBytes
		half  []byte // an incomplete UTF-8 sequence
	}
}

func (a *Agent) show(t api.Lease) *logUploader {
	return &logUploader{a: a, task: t.TaskID, epoch: t.Epoch, over: make(chan struct{})}
}

// Write implements io.Writer.
func (s *logUploader) Write(p []byte) (int, error) {
	if s.a.cfg.HideLog || s.a.cfg.Client == nil {
		return len(p), nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b := append(s.mu.half, p...)
	whole := len(b)
	for back := 1; back < utf8.UTFMax && back <= len(b); back++ {
		if c := b[len(b)-back:]; utf8.RuneStart(c[0]) {
			if !utf8.FullRune(c) {
				whole -= back
			}
			break
		}
	}
	s.mu.text = append(s.mu.text, bytes.ToValidUTF8(b[:whole], []byte("\uFFFD"))...)
	s.mu.half = append([]byte(nil), b[whole:]...)
	s.trim()
	if !s.mu.begun {
		s.mu.begun = true
		s.a.uploads.Go(s.send)
	}
	return len(p), nil
}

// trim drops the oldest text beyond api.MaxLogBytes. Call with the lock held.
func (s *logUploader) trim() {
	cut := len(s.mu.text) - api.MaxLogBytes
	if cut <= 0 {
		return
	}
	for cut < len(s.mu.text) && !utf8.RuneStart(s.mu.text[cut]) {
		cut++
	}
	s.mu.from += int64(cut)
	s.mu.text = append(s.mu.text[:0], s.mu.text[cut:]...)
}

// end signals that the command has exited.
func (s *logUploader) end() { close(s.over) }

// piece returns the text from offset next, or the whole buffer if that offset was trimmed.
func (s *logUploader) piece(next int64) api.LogPiece {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := max(next, s.mu.from)
	return api.LogPiece{AgentID: s.a.cfg.Manifest.AgentID, Epoch: s.epoch, Offset: from, Text: string(s.mu.text[from-s.mu.from:]), More: from > s.mu.from}
}

// send uploads new text until the command exits. If a node reports that it lacks earlier text, send
// resends it.
func (s *logUploader) send() {
	again := time.NewTicker(uploadInterval)
	defer again.Stop()
	next := int64(0)
	for ended := false; ; {
		if !ended {
			select {
			case <-again.C:
			case <-s.over:
				ended = true
			}
		}
		p := s.piece(next)
		if p.Last = ended; p.Text == "" && !ended {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), uploadTimeout)
		kept, err := s.a.cfg.Client.AppendLog(ctx, s.task, p)
		cancel()
		var e *api.Error
		switch {
		case err == nil && p.More && kept.Next < p.Offset: // the client failed over to another node
			next = kept.Next
			continue
		case err == nil:
			next = p.Offset + int64(len(p.Text))
		case errors.As(err, &e) && e.Retry == api.RetryNo, ended:
			s.a.cfg.Logger.Debug("cannot upload the command's log", "layer", "L1", "task", s.task, "error", err)
			return
		}
		if ended {
			return
		}
	}
}
