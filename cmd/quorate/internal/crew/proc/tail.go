package proc

import (
	"cmp"
	"strings"
	"sync"
	"unicode/utf8"
)

// DefaultTail is the size of a zero [Tail].
const DefaultTail = 8 << 10

// Tail is a writer that keeps the end of its input. It is safe for concurrent use.
type Tail struct {
	Max int // bytes; 0 means DefaultTail

	mu  sync.Mutex
	buf []byte // at most twice Max, so that each byte is moved once on average
}

// Write never fails.
func (t *Tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	size := cmp.Or(t.Max, DefaultTail)
	t.buf = append(t.buf, b[max(0, len(b)-size):]...)
	if len(t.buf) > 2*size {
		t.buf = append(t.buf[:0], t.buf[len(t.buf)-size:]...)
	}
	return len(b), nil
}

// String returns the last Max bytes or fewer, as valid UTF-8.
func (t *Tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.buf[max(0, len(t.buf)-cmp.Or(t.Max, DefaultTail)):]
	for i := 1; i < utf8.UTFMax && len(b) > 0 && !utf8.RuneStart(b[0]); i++ {
		b = b[1:]
	}
	return strings.ToValidUTF8(string(b), "?")
}
