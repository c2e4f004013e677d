package clock

import (
	"encoding/binary"
	"testing"
	"time"
)

// The cluster time is the median of the nodes' clocks.
func TestMedianClock(t *testing.T) {
	own := time.Unix(1_790_000_000, 0)
	for _, x := range []struct {
		peers []int64 // seconds ahead
		want  int64
	}{
		{nil, 0},
		{[]int64{1}, 0},
		{[]int64{3600}, 0},             // the earlier of two
		{[]int64{-3600}, -3600},        //
		{[]int64{3600, 0}, 0},          // one peer is wrong
		{[]int64{-3600, 1}, 0},         //
		{[]int64{3600, 3601}, 3600},    // the local clock is wrong
		{[]int64{-3600, -3601}, -3600}, //
		{[]int64{-1, -1, -1, -1}, 0},   // within tolerance
	} {
		c := New(func() time.Time { return own })
		for i, s := range x.peers {
			c.RecordPeer(uint64(i+1), binary.LittleEndian.AppendUint64(nil, uint64(own.UnixMilli()+1000*s)))
		}
		if got := c.Now().Sub(own); got != time.Duration(x.want)*time.Second {
			t.Errorf("%v: %v ahead, want %ds", x.peers, got, x.want)
		}
		for i := range x.peers {
			c.RemovePeer(uint64(i + 1))
		}
		if !c.Now().Equal(own) {
			t.Errorf("%v: not forgotten", x.peers)
		}
	}
}
