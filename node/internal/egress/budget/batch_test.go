package budget

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/files"
)

// A model with a price of zero has an estimate that costs nothing, but still names its accounts.
func TestEstimateOfZeroOutlivesItsShare(t *testing.T) {
	for _, name := range []string{"slow call", "restart on the next day"} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, ledger.Format4, func(c *testCluster) {
				c.setLimit(ledger.MeterNano, 5e9)
				n := c.node(0)
				ticket, err := n.Admit(n.ctx, Request{Call: ledger.Call{Credential: "k", Model: "local", In: 10, Out: 100}})
				if err != nil {
					t.Fatal(err)
				}
				advance(time.Minute)
				if name == "slow call" {
					record := ticket.Call
					record.Status, record.Estimated = 200, true
					n.Settle(ticket, record, "")
				} else {
					disk := c.copyDisk(0, true)
					advance(2 * time.Hour)
					c.start(0, disk)
				}
				advance(time.Second)
				if _, calls := c.counts(); calls != 1 {
					t.Errorf("%d calls are recorded; want 1", calls)
				}
			})
		})
	}
}

// The previous release cannot recover a journal with a charge of zero.
func TestJournalHasNoChargeOfZeroBeforeFormat4(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		c.setLimit(ledger.MeterNano, 5e9)
		n := c.node(0)
		if _, err := n.Admit(n.ctx, Request{Call: ledger.Call{Credential: "k", In: 10}}); err != nil {
			t.Fatal(err)
		}
		b, err := files.FS{FS: c.copyDisk(0, true)}.Read(JournalName)
		if s, _ := parseJournal(b, 1, ""); err != nil || len(s.inFlight) != 1 || len(s.inFlight[1].charges) != 0 {
			t.Errorf("%+v, %v", s.inFlight[1], err)
		}
	})
}
