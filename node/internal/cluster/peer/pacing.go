package peer

import (
	"bufio"
	"bytes"
	"fmt"
	"time"
)

// Once both ends have sent an offer (offer.go), the outbox passes only a window of data to the socket. The rest
// waits in a backlog, which urgent frames bypass. Large frames leave it in parts, so small frames can overtake
// them too. Raft appends of one shard keep their order, and so do notifications.

const (
	// smallFrame is the size of the largest frame that may overtake others. Small frames may exceed the window by
	// this much, so that they rarely wait.
	smallFrame = minWindow
	// saturatedAfter is how long a backlog must last for its link to count as saturated.
	saturatedAfter = 250 * time.Millisecond
)

// sequence identifies frames that must arrive in order. The zero value imposes no order.
type sequence uint64

func sequenceOf(f *frame) sequence {
	switch f.typ {
	case typeNotify:
		return 1
	case typeRaft:
		return 2 + sequence(f.shard)
	}
	return 0
}

// waitingFrame is an encoded frame in the backlog.
type waitingFrame struct {
	rest   []byte // the bytes that have not been sent
	number uint64 // increases in order of arrival
	seq    sequence
}

// backlog holds the frames that wait for the window. The outbox's lock guards it.
type backlog struct {
	window
	enabled      bool
	small, large []waitingFrame
	inLarge      map[sequence]int // number of frames in large
	bytes        int
	last         uint64    // number of the newest frame
	since        time.Time // when the backlog was last empty
	largeTurn    bool      // alternates, so that neither queue starves
}

// saturated reports whether frames have been waiting for saturatedAfter.
func (b *backlog) saturated(now time.Time) bool {
	return b.bytes > 0 && now.Sub(b.since) >= saturatedAfter
}

// pace enables the window.
func (o *outbox) pace() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if b := &o.mu.backlog; !b.enabled {
		b.enabled, b.inLarge = true, map[sequence]int{}
	}
}

// setRTT tells the window the round-trip time of the idle link.
func (o *outbox) setRTT(rtt time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.backlog.rtt = rtt
}

// putPaced queues an encoded frame if the window has room, and otherwise adds it to the backlog and returns
// false. The caller must hold mu.
func (o *outbox) putPaced(l lane, seq sequence, header, body []byte) bool {
	b, n, now := &o.mu.backlog, len(header)+len(body), time.Now()
	size := b.size(now)
	small := n <= smallFrame && b.inLarge[seq] == 0
	if small && len(b.small) == 0 && b.inFlight()+n <= size+smallFrame || b.bytes == 0 && b.inFlight()+n <= size {
		o.enqueue(l, header, body)
		if b.sent += uint64(n); b.sent-b.marked >= uint64(step(size)) {
			o.mark(l, now)
		}
		return true
	}
	if b.bytes == 0 {
		b.since = now
	}
	b.last++
	b.bytes += n
	w := waitingFrame{append(append(make([]byte, 0, n), header...), body...), b.last, seq}
	if small {
		b.small = append(b.small, w)
	} else if b.large = append(b.large, w); seq != 0 {
		b.inLarge[seq]++
	}
	o.drain(now)
	return false
}

// drain moves data from the backlog to the queue while the window has room. The caller must hold mu.
func (o *outbox) drain(now time.Time) {
	b := &o.mu.backlog
	size := b.size(now)
	for b.bytes > 0 && b.inFlight() < size {
		// A large frame never overtakes a small one, which may belong to the same sequence.
		b.largeTurn = len(b.small) == 0 || !b.largeTurn && len(b.large) > 0 && b.large[0].number < b.small[0].number
		if b.largeTurn {
			o.sendPart(step(size))
		} else {
			o.sendSmall(step(size))
		}
		o.mark(laneUrgent, now)
	}
	if b.bytes > 0 && b.marked != b.sent {
		o.mark(laneUrgent, now)
	}
}

// sendSmall queues small frames until they amount to n bytes. The caller must hold mu.
func (o *outbox) sendSmall(n int) {
	for b := &o.mu.backlog; n > 0 && len(b.small) > 0; b.small = b.small[1:] {
		k := len(b.small[0].rest)
		o.enqueue(laneUrgent, b.small[0].rest, nil)
		b.small[0] = waitingFrame{}
		n, b.bytes, b.sent = n-k, b.bytes-k, b.sent+uint64(k)
	}
}

// sendPart queues up to n bytes of the oldest large frame. The caller must hold mu.
func (o *outbox) sendPart(n int) {
	b := &o.mu.backlog
	w := &b.large[0]
	n = min(n, len(w.rest))
	f := frame{typ: typePart, body: w.rest[:n]}
	w.rest, b.bytes, b.sent = w.rest[n:], b.bytes-n, b.sent+uint64(n)
	if len(w.rest) == 0 {
		f.kind = lastPart
		if w.seq != 0 {
			b.inLarge[w.seq]--
		}
		*w, b.large = waitingFrame{}, b.large[1:]
	}
	o.enqueueFrame(laneUrgent, &f)
}

// mark asks the peer to acknowledge the data so far. The caller must hold mu.
func (o *outbox) mark(l lane, now time.Time) {
	b := &o.mu.backlog
	f := frame{typ: typeMark, id: b.sent}
	if b.saturated(now) {
		f.kind = markSaturated
	}
	b.marked = b.sent
	o.enqueueFrame(l, &f)
}

// markAgain repeats the last mark if the backlog waits for it. A peer whose queue is full drops acknowledgements.
func (o *outbox) markAgain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.backlog.bytes > 0 {
		o.mark(laneUrgent, time.Now())
	}
}

// acknowledged handles the response to a mark, and reports whether the link was saturated.
func (o *outbox) acknowledged(offset uint64) (saturated bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	b, now := &o.mu.backlog, time.Now()
	saturated = b.saturated(now)
	b.ack(offset, now)
	o.drain(now)
	return saturated
}

// keptAssemblyBytes limits the buffer that a connection keeps for its next large frame.
const keptAssemblyBytes = 1 << 20

// assembly collects the parts of one large frame.
type assembly struct{ data []byte }

// add appends a part. After the last one, it replaces f with the assembled frame and returns true.
func (a *assembly) add(f *frame, maxBody int) (complete bool, err error) {
	if n := len(a.data) + len(f.body); n > maxBody+frameHeaderBytes+maxPrefixBytes {
		return false, fmt.Errorf("%w: parts of %d bytes, limit %d", errFrameLarge, n, maxBody)
	}
	if a.data = append(a.data, f.body...); f.kind != lastPart {
		return false, nil
	}
	data := bytes.NewReader(a.data)
	a.data = a.data[:0] // the frame reader copies the body
	if cap(a.data) > keptAssemblyBytes {
		a.data = nil
	}
	fr := frameReader{r: bufio.NewReaderSize(data, frameHeaderBytes), max: maxBody}
	if err := fr.next(f); err != nil {
		return false, fmt.Errorf("%w: assembled frame: %w", errFrameUnexpected, err)
	}
	if fr.r.Buffered()+data.Len() > 0 {
		return false, fmt.Errorf("%w: data after an assembled frame", errFrameUnexpected)
	}
	return true, nil
}
