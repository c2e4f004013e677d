package peer

import (
	"bytes"
	"context"
	"testing"
)

// servant responds to method 1 from a separate goroutine.
type servant struct {
	*recorder
	work chan func()
}

func (s *servant) Serve(from uint64, method uint8, body []byte, answer func([]byte, error)) bool {
	if method != 1 {
		return false
	}
	s.work <- func() { answer(append([]byte{byte(from)}, body...), nil) }
	return true
}

// A handler may respond asynchronously, without a goroutine per request. If the queue is full, the
// response waits without blocking the handler.
func TestServe(t *testing.T) {
	small := func(c *Config) { c.MaxFrameBytes, c.MaxQueueBytes = 1<<20, 2<<20 }
	a, b := startNode(t, 1, small), startNode(t, 2, small)
	s := &servant{b.recorder, make(chan func(), 100)}
	b.Transport.mu.Lock()
	b.Transport.mu.handler = s
	b.Transport.mu.Unlock()
	introduce(a, b)
	a.want(t, event{what: "up", from: 2})
	body := bytes.Repeat([]byte("quite a lot "), 1<<16)
	const calls = 10 // responses total 7.5 MiB
	got := make(chan error, calls)
	for range calls {
		go func() {
			out, err := a.Call(context.Background(), 2, 1, body[:len(body)-1])
			if err == nil && (out[0] != 1 || !bytes.Equal(out[1:], body[:len(body)-1])) {
				err = ErrTooLarge
			}
			got <- err
		}()
	}
	refused := 0
	for answered := 0; answered < calls; {
		select {
		case answer := <-s.work:
			answer()
		case err := <-got:
			if answered++; err != nil {
				wantErr(t, err, ErrOverloaded) // the caller's own queue is full
				refused++
			}
		}
	}
	if refused == calls {
		t.Error("nothing was answered")
	}
	if out, err := a.Call(t.Context(), 2, 7, []byte("x")); err != nil || string(out) != "1:7:x" {
		t.Errorf("passed on: %q, %v", out, err)
	}
}
