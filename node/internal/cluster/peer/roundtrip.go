package peer

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

// A link's round-trip time is the minimum of its recent pings, which filters out queueing and scheduling delays.
// Each ping also reports the sender's round-trip times to all its peers, as pairs of raft ID u64 and
// microseconds u32.
const (
	minSamples     = 3                // before a round-trip time is known
	sampleSpan     = 12 * time.Second // period that the samples cover, if pings are frequent enough
	reportBytes    = 8 + 4            // per peer
	maxReportPeers = 256
	// saturationEcho is how long after a link was saturated the samples of all links are discarded. The links
	// probably share the bottleneck.
	saturationEcho = 2 * time.Second
)

// roundTrips holds a connection's measurements.
type roundTrips struct {
	mu       sync.Mutex
	samples  []time.Duration          // oldest first
	reported map[uint64]time.Duration // from the peer to its peers
}

// least returns the minimum of the samples, and whether there are enough of them.
func (r *roundTrips) least() (rtt time.Duration, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) == 0 {
		return 0, false
	}
	return slices.Min(r.samples), len(r.samples) >= minSamples
}

func (c *conn) ping() {
	f := frame{typ: typePing, id: uint64(time.Since(c.t.epoch))}
	if c.paced.Load() {
		f.body = c.t.roundTripReport()
		c.out.markAgain()
	}
	_, _ = c.out.put(laneUrgent, &f, 0)
}

func (t *Transport) roundTripReport() (b []byte) {
	for id, r := range *t.peers.Load() {
		if c := r.conn.Load(); c != nil && len(b) < maxReportPeers*reportBytes {
			if rtt, known := c.trips.least(); known {
				b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(b, id), uint32(rtt.Microseconds()))
			}
		}
	}
	return b
}

func (c *conn) handlePing(f *frame) {
	_, _ = c.out.put(laneUrgent, &frame{typ: typePong, id: f.id}, 0) // a full queue means that other traffic is flowing
	r := &c.trips
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.reported)
	for b := f.body; len(b) >= reportBytes && len(r.reported) < maxReportPeers; b = b[reportBytes:] {
		r.reported[binary.LittleEndian.Uint64(b)] = time.Duration(binary.LittleEndian.Uint32(b[8:])) * time.Microsecond
	}
}

func (c *conn) handlePong(f *frame) {
	c.lastPong.Store(f.id)
	rtt := time.Since(c.t.epoch) - time.Duration(f.id)
	if rtt < 0 || rtt >= time.Minute {
		return
	}
	r := &c.trips
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) >= minSamples && c.t.Saturated(rtt+saturationEcho) {
		return
	}
	if len(r.samples) >= max(minSamples, int(sampleSpan/c.t.cfg.measureInterval())) {
		r.samples = slices.Delete(r.samples, 0, 1)
	}
	r.samples = append(r.samples, rtt)
	c.out.setRTT(slices.Min(r.samples))
}

// RoundTrip returns the round-trip time between two nodes, each of which is this node or a connected peer. It
// is unknown for about two seconds after they connect, and between peers that do not report it.
func (t *Transport) RoundTrip(a, b uint64) (rtt time.Duration, known bool) {
	if a == t.cfg.Self.RaftID {
		a, b = b, a
	}
	_, c := t.conn(a)
	if c == nil {
		return 0, false
	}
	if b == t.cfg.Self.RaftID {
		return c.trips.least()
	}
	c.trips.mu.Lock()
	defer c.trips.mu.Unlock()
	rtt, known = c.trips.reported[b]
	return rtt, known
}

// ReportsRoundTrips reports whether a peer is connected and runs a release that reports round-trip times.
func (t *Transport) ReportsRoundTrips(id uint64) bool {
	_, c := t.conn(id)
	return c != nil && c.paced.Load()
}

// LongestRoundTrip returns the round-trip time to the farthest connected peer.
func (t *Transport) LongestRoundTrip() (longest time.Duration) {
	for _, r := range *t.peers.Load() {
		if c := r.conn.Load(); c != nil {
			rtt, _ := c.trips.least()
			longest = max(longest, rtt)
		}
	}
	return longest
}
