package members

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestSixteenthMemberWaitsForTheUpgrade(t *testing.T) {
	for members, fits := range map[int]bool{maxMembersBeforeFormat5 - 1: true, maxMembersBeforeFormat5: false} {
		if err := (clusterSize{members: members}).checkRoom(ledger.Format4); (err == nil) != fits {
			t.Errorf("%d members in format 4: got %v, want room: %t", members, err, fits)
		}
	}
}
