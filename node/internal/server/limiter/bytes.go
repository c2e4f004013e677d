package limiter

import (
	"cmp"
	"sync/atomic"

	"github.com/quorate/quorate/node/internal/problem"
)

// Limits on the memory of in-flight requests.
const (
	MaxInFlightBytes = 512 << 20 // total bytes of in-flight messages and request bodies per node
	UncountedBytes   = 64 << 10  // the first bytes of each message or body are not counted, so small ones always pass
)

// Bytes limits the total size of a node's in-flight messages and request bodies. Limiting their
// number alone would not bound memory. It is safe for concurrent use.
type Bytes struct {
	limit int64
	used  atomic.Int64
}

// NewBytes returns a Bytes with the given limit; 0 means MaxInFlightBytes.
func NewBytes(limit int64) *Bytes { return &Bytes{limit: cmp.Or(limit, MaxInFlightBytes)} }

// Used returns the number of bytes currently counted.
func (b *Bytes) Used() int64 { return b.used.Load() }

// Give releases n bytes after their request has been answered.
func (b *Bytes) Give(n int64) {
	if n != 0 {
		b.used.Add(-n)
	}
}

func (b *Bytes) take(n int64) error {
	if b.used.Add(n) > b.limit {
		b.used.Add(-n)
		return problem.TooManyBytes.Errorf("in-flight requests and messages on this node exceed %d bytes", b.limit)
	}
	return nil
}

// Meter counts the bytes of one message or body at a time. It is not safe for concurrent use.
type Meter struct {
	of          *Bytes
	seen, taken int64
}

// Meter returns a new Meter that counts against b.
func (b *Bytes) Meter() *Meter { return &Meter{of: b} }

// Add counts n received bytes. It returns an error if they exceed the node's limit.
func (m *Meter) Add(n int) error {
	m.seen += int64(n)
	more := m.seen - UncountedBytes - m.taken
	if more <= 0 {
		return nil
	}
	if err := m.of.take(more); err != nil {
		return err
	}
	m.taken += more
	return nil
}

// Large reports whether the current message or body counts against the limit.
func (m *Meter) Large() bool { return m.taken > 0 }

// Done finishes the current message or body. It returns the byte count, which the caller must pass to
// Bytes.Give after responding.
func (m *Meter) Done() (taken int64) {
	taken, m.seen, m.taken = m.taken, 0, 0
	return taken
}
