package control

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestRotationsKeptByFormat(t *testing.T) {
	for want, f := range map[int]*controlFixture{MaxRekeys: newControlFixture(t, shard.Format6), maxRekeysKept: newControlFixture(t, shard.Format7)} {
		certificate := make([]byte, 500)
		for i := range want + 2 {
			to := fmt.Sprint(i + 1)
			f.want(shard.OK, &RekeyBegin{From: fmt.Sprint(i), To: to, Old: certificate, Cross: certificate})
			f.want(shard.OK, &RekeyStep{To: to, Stage: RekeyUse})
			f.want(shard.OK, &RekeyStep{To: to, Stage: RekeyDone})
		}
		f.restart()
		if got := f.Rekeys(); len(got) != want || got[0].From != "2" {
			t.Errorf("got %d rotations from key %s, want %d from key 2", len(got), got[0].From, want)
		}
	}
}
