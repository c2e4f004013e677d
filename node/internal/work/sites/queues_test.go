package sites

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestStoppedCapabilitiesLeaveRoomForOthers(t *testing.T) {
	for _, c := range []struct{ stopped, batch int }{{1, 500}, {16, api.MaxLinkHeld}, {200, 1}} {
		held := map[string]int{}
		var total int
		for range api.MaxLinkHeld/c.batch + 1 {
			for i := range c.stopped {
				capability := fmt.Sprint("store:", i)
				taken := max(0, min(c.batch, roomByCapability(held)(capability)))
				held[capability] += taken
				total += taken
			}
		}
		room := roomByCapability(held)("store:alarm")
		if room <= 0 || total+room > api.MaxLinkHeldTotal || held["store:0"] > api.MaxLinkHeld {
			t.Errorf("%+v: %d are held, %d of one capability, and %d more fit; want room within the limits", c, total, held["store:0"], room)
		}
	}
}
