package peer

import (
	"encoding/json"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/timing"
)

// notifyOffer is the notification kind of an offer, the first frame on a main connection. The hello cannot be
// extended, but releases without offers drop unknown notifications.
const notifyOffer = 255

// offer describes a node's network settings and the protocol extensions that it accepts.
type offer struct {
	Pacing          bool   `json:"pacing"` // parts, marks and round-trip reports
	Profile         string `json:"profile"`
	HeartbeatMillis uint32 `json:"heartbeat_ms"`
	ElectionMillis  uint32 `json:"election_ms"`

	Process process `json:"process"`
}

func (c *conn) sendOffer() {
	t := c.t.cfg.Timing
	b, _ := json.Marshal(offer{true, t.Profile, uint32(t.Heartbeat.Milliseconds()), uint32(t.Election.Milliseconds()), c.t.process()}) // plain fields
	_, _ = c.out.put(laneUrgent, &frame{typ: typeNotify, kind: notifyOffer, body: b}, 0)
}

// handleOffer enables the offered extensions. It ignores a malformed offer.
func (c *conn) handleOffer(body []byte) {
	var o offer
	if json.Unmarshal(body, &o) != nil {
		return
	}
	c.peer.recordProcess(o.Process, c.dialled)
	c.timing.Store(&timing.Timing{Profile: o.Profile, Heartbeat: time.Duration(o.HeartbeatMillis) * time.Millisecond,
		Election: time.Duration(o.ElectionMillis) * time.Millisecond})
	if o.Pacing {
		c.out.pace()
		c.paced.Store(true)
	}
}

// peerTiming returns the peer's network settings, or the LAN profile if it has sent none.
func (c *conn) peerTiming() timing.Timing {
	var t timing.Timing
	if told := c.timing.Load(); told != nil {
		t = *told
	}
	return t.WithDefaults()
}

// ShortestHeartbeat returns the shortest heartbeat interval among this node and its connected peers.
func (t *Transport) ShortestHeartbeat() time.Duration {
	shortest := t.cfg.Timing.Heartbeat
	for _, r := range *t.peers.Load() {
		if c := r.conn.Load(); c != nil {
			shortest = min(shortest, c.peerTiming().Heartbeat)
		}
	}
	return shortest
}
