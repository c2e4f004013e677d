package gossip

import (
	"time"

	"github.com/hashicorp/memberlist"
)

// slowDown applies the WAN profile. Changes spread as fast as on a LAN, because an idle node has none to send.
// A silent node is declared dead within about a minute.
func slowDown(mc *memberlist.Config) {
	mc.ProbeInterval, mc.ProbeTimeout = 10*time.Second, 4*time.Second
	mc.SuspicionMult, mc.SuspicionMaxTimeoutMult = 2, 2
	mc.TCPTimeout = 5 * time.Second
	mc.PushPullInterval = 2 * time.Minute
}
