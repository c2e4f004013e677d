package directory

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

// A silent agent is declared lost if it promised heartbeats or holds no lease.
func TestSilence(t *testing.T) {
	const interval = 30_000
	load := 0.5
	for _, c := range []struct {
		name     string
		manifest string
		heard    []livenessReport // initial sightings
		peer     bool             // seen by the previous leader and broadcast
		holds    bool             // holds a lease throughout
		lost     int64            // ms of silence until lost; 0 means never
		reason   string
	}{
		{name: "holds nothing", lost: 3 * interval, reason: "holds nothing"},
		{name: "holds a lease", holds: true},
		{name: "holds a lease and sent a heartbeat", heard: []livenessReport{{Agent: "a", Load: &load}}, holds: true, lost: 3 * interval, reason: MissedHeartbeats},
		{name: "holds a lease and sent the leader before a heartbeat", peer: true, holds: true, lost: 3 * interval, reason: MissedHeartbeats},
		{name: "promised one a minute", manifest: `{"heartbeat_seconds":60}`, holds: true, lost: 3 * 60_000, reason: MissedHeartbeats},
		{name: "promised one a second", manifest: `{"heartbeat_seconds":1}`, lost: 3000, reason: MissedHeartbeats},
		{name: "describes heartbeats", manifest: `{"description":"\"heartbeat_seconds\""}`, holds: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := int64(testStart)
			r := newTracker(func() int64 { return now })
			a := &ledger.Agent{ID: "a", Manifest: []byte(c.manifest), Incarnation: 7}
			r.merge(append(c.heard, livenessReport{Agent: "a"}))
			if c.peer {
				r.recordLoad("a", load)
				r.restart([]string{"a"})
			}
			for ; now < testStart+time.Hour.Milliseconds(); now += 1000 {
				if c.holds {
					if news := r.merge([]livenessReport{{Agent: "a", Holds: true}}); len(news) != 0 {
						t.Fatalf("a lease is taken for a word: %+v", news)
					}
				}
				if reason := r.silent(a, interval); reason != "" {
					if now-testStart != c.lost || !strings.Contains(reason, c.reason) {
						t.Errorf("lost after %d ms: %s; want %d, %s", now-testStart, reason, c.lost, c.reason)
					}
					return
				}
			}
			if c.lost != 0 {
				t.Error("never lost")
			}
		})
	}
}

const testStart = 1_700_000_000_000 // arbitrary Unix time in ms
