package timing

import (
	"strings"
	"testing"
	"time"
)

func TestValidate(t *testing.T) {
	const ms = time.Millisecond
	for settings, want := range map[Timing]string{
		{}:                                 "",
		{Profile: WAN}:                     "",
		{Heartbeat: Tick}:                  "",
		{Election: MaxElection}:            "",
		{WAN, 1000 * ms, 3000 * ms}:        "",
		{Profile: "WAN"}:                   "want lan or wan",
		{Heartbeat: -Tick}:                 "positive multiple",
		{Heartbeat: 250 * ms}:              "positive multiple",
		{Heartbeat: 400 * ms}:              "at least 3 heartbeat",
		{Profile: WAN, Election: 8e3 * ms}: "at least 3 heartbeat",
		{Election: MinElection - Tick}:     "from 1s to 1m0s",
		{Election: MaxElection + Tick}:     "from 1s to 1m0s",
		{Election: 1050 * ms}:              "multiple of 100ms",
	} {
		if err := settings.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v: error %v, want %q", settings, err, want)
		}
	}
}

func TestDerivedTimeouts(t *testing.T) {
	const s = time.Second
	for settings, want := range map[Timing][4]time.Duration{
		{}:                {s, s, s, 3 * s},
		{Heartbeat: Tick}: {s, s, s, 3 * s},
		{Profile: WAN}:    {4 * s, 19 * s, 10 * s, 10 * s},
	} {
		if got := [4]time.Duration{settings.RoundTrip(s), settings.Failover(s), settings.Periodic(s), settings.PeerTimeout()}; got != want {
			t.Errorf("%v: %v, want %v", settings, got, want)
		}
	}
}
