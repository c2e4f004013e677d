package peer

import (
	"runtime"
	"sync"
)

// outbox is the send queue of one connection. It stores encoded frames contiguously in fixed-size
// chunks. Senders append under the lock, and a single writer sends one chunk per write. Under load,
// frames queued during one write are batched into the next without a timer. An idle connection
// costs one wake-up per frame.
//
// A channel of frames with net.Buffers would cost a wake-up and an iovec per frame, while copying
// 64 KiB is cheaper than computing its CRC. A single growing buffer would recopy a backlog each
// time it grew.
type outbox struct {
	limit int           // maximum bytes queued or being written
	wake  chan struct{} // capacity 1: data is queued, or the outbox is closed

	mu struct {
		sync.Mutex
		space  sync.Cond // signalled when space is freed or the outbox is closed
		chunks []*chunk  // oldest first; only the last has free space
		head   int       // index of the first chunk not yet dequeued
		bytes  int       // queued or being written
		queued uint64    // total bytes accepted
		taken  uint64    // total bytes dequeued by the writer
		held   bool      // data is queued but the writer has not been woken
		closed bool

		backlog backlog // frames that wait for the window; see pacing.go
	}
}

// chunkBytes is the maximum size of one write. It is twice the receiver's read buffer.
const chunkBytes = 128 << 10

type chunk struct {
	n int
	b [chunkBytes]byte
}

var chunkPool = sync.Pool{New: func() any { return new(chunk) }}

// lane determines how much of the queue a frame may use and what happens when it is full.
type lane uint8

const (
	laneCall       lane = iota // may fill half of the queue; rejected when full
	laneRaft                   // may fill the whole queue; rejected when full
	laneHeld                   // like laneRaft, but not sent until flush is called or another lane sends a frame
	laneReply                  // may fill the whole queue; blocks when full
	laneUrgent                 // like laneRaft, but bypasses the backlog
	laneUrgentHeld             // like laneHeld, but bypasses the backlog
)

func (l lane) urgent() bool { return l == laneUrgent || l == laneUrgentHeld }
func (l lane) held() bool   { return l == laneHeld || l == laneUrgentHeld }

func newOutbox(limit int) *outbox {
	o := &outbox{limit: limit, wake: make(chan struct{}, 1)}
	o.mu.space.L = &o.mu.Mutex
	return o
}

// put queues a frame and returns the stream offset of its first byte. If the connection breaks, the caller
// can compare that offset with the result of outbox.close to learn whether the frame may have been sent. The
// offset of a frame in the backlog is 0. put returns ErrPeerDown if the outbox is closed and ErrOverloaded if it is full.
func (o *outbox) put(l lane, f *frame, compressAbove int) (start uint64, err error) {
	body, flags := f.body, uint8(0)
	if compressAbove > 0 && len(body) > compressAbove {
		buf := scratch.Get().(*[]byte)
		defer scratch.Put(buf)
		body, flags = compress(buf, body)
	}
	var h head
	f.encodeHeader(&h, flags, body)
	n := h.n + len(body)

	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.mu.closed && !o.fits(l, n) {
		if l != laneReply {
			return 0, ErrOverloaded
		}
		o.mu.space.Wait()
	}
	if o.mu.closed {
		return 0, ErrPeerDown
	}
	start = o.mu.queued
	if !o.mu.backlog.enabled || l.urgent() {
		o.enqueue(l, h.b[:h.n], body)
	} else if !o.putPaced(l, sequenceOf(f), h.b[:h.n], body) {
		start = 0
	}
	return start, nil
}

// enqueueFrame is enqueue for a frame that is not encoded yet.
func (o *outbox) enqueueFrame(l lane, f *frame) {
	var h head
	f.encodeHeader(&h, 0, f.body)
	o.enqueue(l, h.b[:h.n], f.body)
}

// enqueue passes an encoded frame to the writer. The caller must hold mu.
func (o *outbox) enqueue(l lane, header, body []byte) {
	n := len(header) + len(body)
	o.mu.queued += uint64(n)
	o.mu.bytes += n
	if first := o.mu.head == len(o.mu.chunks); l.held() {
		o.mu.held = o.mu.held || first
	} else if first || o.mu.held { // the first frame of a batch wakes the writer
		o.wakeWriter()
	}
	o.append(header)
	o.append(body)
}

// wakeWriter wakes the writer. The caller must hold mu.
func (o *outbox) wakeWriter() {
	o.mu.held = false
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// flush wakes the writer if frames are being held.
func (o *outbox) flush() {
	o.mu.Lock()
	if o.mu.held {
		o.wakeWriter()
	}
	o.mu.Unlock()
}

// append copies b to the end of the queue. The caller must hold mu.
func (o *outbox) append(b []byte) {
	for len(b) > 0 {
		if last := len(o.mu.chunks) - 1; last < o.mu.head || o.mu.chunks[last].n == chunkBytes {
			c := chunkPool.Get().(*chunk)
			c.n = 0
			o.mu.chunks = append(o.mu.chunks, c)
		}
		c := o.mu.chunks[len(o.mu.chunks)-1]
		k := copy(c.b[c.n:], b)
		c.n += k
		b = b[k:]
	}
}

// fits reports whether n more bytes may be queued. The caller must hold mu.
func (o *outbox) fits(l lane, n int) bool {
	total := o.mu.bytes + n
	if !l.urgent() {
		total += o.mu.backlog.bytes
	}
	if l == laneCall {
		return total <= o.limit/2
	}
	return total <= o.limit
}

// take recycles the chunk that the writer has just sent, then waits for the oldest queued chunk and returns
// it. It returns nil if the outbox is closed. Only the writer may call it.
func (o *outbox) take(done *chunk) *chunk {
	for {
		o.mu.Lock()
		if done != nil {
			o.mu.bytes -= done.n
			o.mu.space.Broadcast()
			chunkPool.Put(done)
			done = nil
		}
		if o.mu.closed {
			o.mu.Unlock()
			return nil
		}
		if o.mu.head < len(o.mu.chunks) {
			c := o.mu.chunks[o.mu.head]
			o.mu.chunks[o.mu.head] = nil
			if o.mu.head++; o.mu.head > len(o.mu.chunks)/2 { // compact once half the slots are empty
				o.mu.chunks, o.mu.head = append(o.mu.chunks[:0], o.mu.chunks[o.mu.head:]...), 0
			}
			o.mu.taken += uint64(c.n)
			o.mu.Unlock()
			return c
		}
		o.mu.Unlock()
		<-o.wake
		runtime.Gosched() // goroutines that are ready add their frames to this write
	}
}

// close rejects further frames and returns the total bytes dequeued by the writer.
func (o *outbox) close() (taken uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.mu.closed {
		o.mu.closed = true
		o.mu.chunks, o.mu.head, o.mu.backlog = nil, 0, backlog{}
		o.mu.space.Broadcast()
		select {
		case o.wake <- struct{}{}:
		default:
		}
	}
	return o.mu.taken
}

// size returns the number of bytes queued or being written.
func (o *outbox) size() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.bytes + o.mu.backlog.bytes
}
