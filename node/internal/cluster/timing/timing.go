package timing

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Network profiles.
const (
	LAN = "lan"
	WAN = "wan"
)

// Settings of the profiles. Releases without profiles use those of LAN.
const (
	lanHeartbeat = 300 * time.Millisecond
	lanElection  = time.Second
	wanHeartbeat = 3 * time.Second
	wanElection  = 10 * time.Second
)

// Limits of the settings.
const (
	// Tick is one step of raft's clock. Both settings are multiples of it.
	Tick = 100 * time.Millisecond
	// MinElection lets every node accept heartbeats at the LAN interval.
	MinElection = lanElection
	MaxElection = time.Minute
	// MinHeartbeats is the number of heartbeats that must fit in an election timeout.
	MinHeartbeats = 3
)

// Timing holds a node's network settings. The zero value is the LAN profile.
type Timing struct {
	Profile   string
	Heartbeat time.Duration
	Election  time.Duration
}

// WithDefaults fills the zero fields from the profile.
func (t Timing) WithDefaults() Timing {
	heartbeat, election := lanHeartbeat, lanElection
	if t.Profile == WAN {
		heartbeat, election = wanHeartbeat, wanElection
	}
	return Timing{cmp.Or(t.Profile, LAN), cmp.Or(t.Heartbeat, heartbeat), cmp.Or(t.Election, election)}
}

// Validate returns all errors in the settings, joined.
func (t Timing) Validate() error {
	t = t.WithDefaults()
	var errs []error
	if t.Profile != LAN && t.Profile != WAN {
		errs = append(errs, fmt.Errorf("network profile %q: want %s or %s", t.Profile, LAN, WAN))
	}
	if t.Heartbeat < Tick || t.Heartbeat%Tick != 0 {
		errs = append(errs, fmt.Errorf("heartbeat interval %v: want a positive multiple of %v", t.Heartbeat, Tick))
	}
	if t.Election < MinElection || t.Election > MaxElection || t.Election%Tick != 0 {
		errs = append(errs, fmt.Errorf("election timeout %v: want a multiple of %v from %v to %v", t.Election, Tick, MinElection, MaxElection))
	} else if t.Heartbeat > t.Election/MinHeartbeats {
		errs = append(errs, fmt.Errorf("election timeout %v: want at least %d heartbeat intervals of %v; raise --election-timeout or lower --heartbeat-interval",
			t.Election, MinHeartbeats, t.Heartbeat))
	}
	return errors.Join(errs...)
}

func (t Timing) String() string {
	t = t.WithDefaults()
	return fmt.Sprintf("%s (heartbeat %v, election timeout %v)", t.Profile, t.Heartbeat, t.Election)
}

// slack is how much longer than on a LAN the node tolerates silence.
func (t Timing) slack() time.Duration { return t.WithDefaults().Election - lanElection }

// RoundTrip scales the timeout of an exchange with a live peer.
func (t Timing) RoundTrip(lan time.Duration) time.Duration { return lan + t.slack()/3 }

// Failover scales a timeout that must outlast the replacement of a silent leader, which takes up to two
// election timeouts.
func (t Timing) Failover(lan time.Duration) time.Duration { return lan + 2*t.slack() }

// Periodic scales the interval of a message that an idle node repeats.
func (t Timing) Periodic(lan time.Duration) time.Duration {
	return lan * max(1, min(t.WithDefaults().Heartbeat, wanHeartbeat)/lanHeartbeat)
}

// PeerTimeout is the silence after which a peer connection is closed.
func (t Timing) PeerTimeout() time.Duration { return max(3*lanElection, t.WithDefaults().Election) }

// Distant reports whether gossip uses its WAN timings.
func (t Timing) Distant() bool { return t.Profile == WAN || t.PeerTimeout() > Timing{}.PeerTimeout() }
