package clock

import (
	"encoding/binary"
	"time"
)

// peerClock holds a peer's clock readings, as offsets from Steady.
type peerClock struct {
	latest, previous int64 // its accepted wall clock
	shows            int64 // its observed wall clock
}

// offset returns the later of two readings, because a delayed notification makes the sender appear slow.
func (p peerClock) offset() int64 { return max(p.latest, p.previous) }

// observed returns the offset of the peer's wall clock, including a change that the peer has not accepted yet.
func (p peerClock) observed() int64 {
	if near(p.shows, p.latest) {
		return p.offset()
	}
	return p.shows
}

// Sizes of the two kinds of notification. Released builds ignore the second.
const (
	readingBytes = 8  // the accepted wall clock time
	detailBytes  = 16 // the observed wall clock time and the floor
)

// Notices encodes the notifications for a peer, in the order in which to send them. The second one exists only
// while the wall clock has just changed or is behind the ledger.
func (c *Clock) Notices() [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.Steady()
	at := func(dst []byte, offset int64) []byte {
		return binary.LittleEndian.AppendUint64(dst, uint64(now.UnixMilli()+offset))
	}
	notices := [][]byte{at(nil, c.mu.own)}
	if floor := c.updateFloor(now); !near(c.mu.shows, c.mu.own) || floor >= c.mu.own+Tolerance {
		notices = append(notices, at(at(nil, c.mu.shows), floor))
	}
	return notices
}

// RecordPeer records a peer's clock notification.
func (c *Clock) RecordPeer(peer uint64, notice []byte) Changes {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.Steady()
	offset := func(at int) int64 { return int64(binary.LittleEndian.Uint64(notice[at:])) - now.UnixMilli() }
	switch p, known := c.mu.peers[peer]; {
	case len(notice) == readingBytes && known:
		c.mu.peers[peer] = peerClock{latest: offset(0), previous: p.latest, shows: offset(0)}
	case len(notice) == readingBytes:
		c.mu.peers[peer] = peerClock{latest: offset(0), previous: offset(0), shows: offset(0)}
	case len(notice) == detailBytes && known:
		p.shows = offset(0)
		c.mu.peers[peer], c.mu.floor = p, max(c.updateFloor(now), offset(8))
	default:
		return Changes{}
	}
	return c.updateOffset()
}

// RemovePeer discards the readings of a removed node.
func (c *Clock) RemovePeer(peer uint64) Changes {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.peers, peer)
	return c.updateOffset()
}

// Offsets returns how far the local wall clock and each peer's is ahead of ledger time.
func (c *Clock) Offsets() (own time.Duration, peers map[uint64]time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ahead := c.Ahead.Load()
	peers = map[uint64]time.Duration{}
	for id, p := range c.mu.peers {
		peers[id] = time.Duration(p.observed()-ahead) * time.Millisecond
	}
	return time.Duration(c.mu.shows-ahead) * time.Millisecond, peers
}

// Earliest returns the ledger time by the slowest node's clock, in ms. Nodes do not correct a skew below [Tolerance], so
// an entry that this node sends to a leader can get a timestamp before [Clock.Now].
func (c *Clock) Earliest() int64 { return c.Now().UnixMilli() - c.lead.Load() }

// updateLead records how far the given offset is ahead of the peers that follow their own clocks. The others follow the
// median, which is one of those. The caller must hold mu.
func (c *Clock) updateLead(ahead int64) {
	var lead int64
	for _, p := range c.mu.peers {
		if behind := ahead - p.offset(); behind < 2*Tolerance { // both can be that close to the median
			lead = max(lead, behind)
		}
	}
	c.lead.Store(lead)
}
