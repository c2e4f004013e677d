package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

// maxClockOffset is the largest difference between a clock and ledger time that passes the check.
const maxClockOffset = 5 * time.Second

// checkClocks compares each node's system clock with ledger time.
func (n *Health) checkClocks(add route.AddCheck) {
	c := n.Cfg.Clock
	if gap := c.Gap(); gap > maxClockOffset {
		add(5, "clock", "warn", "if the system clock is wrong, synchronize it (NTP), and the gap closes within a minute. If it is right, a clock was ahead earlier: "+
			"the gap shrinks by 14 minutes a day, and restoring a backup from before that time removes it. See quorate help clocks",
			"ledger time (%s) is %s ahead of the system clock (%s); durations keep passing, and timestamps use ledger time",
			c.Now().UTC().Format(time.RFC3339), longDuration(gap), c.Wall().UTC().Format(time.RFC3339))
		return
	}
	own, offsets := c.Offsets()
	offsets[n.ID.RaftID] = own
	var wrong []string
	for _, m := range n.Members() {
		if off := offsets[m.RaftID]; off > maxClockOffset {
			wrong = append(wrong, fmt.Sprintf("the clock of %s is %s ahead of ledger time", m.NodeID, longDuration(off)))
		} else if off < -maxClockOffset {
			wrong = append(wrong, fmt.Sprintf("the clock of %s is %s behind ledger time", m.NodeID, longDuration(-off)))
		}
	}
	if len(wrong) > 0 {
		add(5, "clock", "warn", "synchronize the clocks (NTP); no restart is needed, and ledger time follows the majority within a minute", "%s", strings.Join(wrong, "; "))
		return
	}
	add(5, "clock", "ok", "", "the clocks are within %v of ledger time", maxClockOffset)
}

// longDuration formats a duration in days if it is long, and otherwise to the second.
func longDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day+day/2 {
		return fmt.Sprintf("%d days", d.Round(day)/day)
	}
	return d.Round(time.Second).String()
}
