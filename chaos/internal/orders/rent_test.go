package orders

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyALostEarlyRunMayPayAgain(t *testing.T) {
	for _, test := range []struct {
		name           string
		early          time.Duration
		lost, paysAnew bool
	}{
		{"a lost run that was on time", 0, true, false},
		{"an early run in the backup", time.Minute, false, false},
		{"a lost early run", time.Minute, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRents()
			key := "schedule:rent:" + time.Now().Add(test.early).UTC().Format(time.RFC3339) + ":0"
			backupAt := time.Now()
			first := r.paymentOf("t1", key)
			time.Sleep(time.Second) // in virtual time
			if !test.lost {
				backupAt = time.Now()
			}
			if err := r.restoring(backupAt); err != nil {
				t.Fatal(err)
			}
			if got := r.paymentOf("t1", key); got != first {
				t.Errorf("%s: another attempt pays as %s, want %s", test.name, got, first)
			}
			if got := r.paymentOf("t2", key) != first; got != test.paysAnew {
				t.Errorf("%s: a second run has a payment of its own: got %v, want %v", test.name, got, test.paysAnew)
			}
		})
	}
}
