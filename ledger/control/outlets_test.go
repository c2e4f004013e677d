package control

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func undeliveredEvent(seq uint64, dead bool) Undelivered {
	return Undelivered{Outlet: "webhook/ci", EventRef: EventRef{1, seq}, Dead: dead, Tries: 1, Millis: int64(seq), Why: "HTTP status 500"}
}

func TestUndeliveredEvents(t *testing.T) {
	newControlFixture(t, shard.Format2).want(shard.UpgradeNotFinished, &OutletProgress{Name: "webhook/ci"})

	f := newControlFixture(t, shard.Format3)
	check := func(what string, rows, dead int, lost uint64) {
		t.Helper()
		f.restart()
		x, _ := f.Outlet("webhook/ci")
		for _, e := range f.Undelivered("webhook/ci") {
			if rows--; e.Dead {
				dead--
			}
		}
		if rows != 0 || dead != 0 || x.cursor(1).Lost != lost {
			t.Fatalf("%s: %d rows and %d dead letters are missing; cursor %+v", what, rows, dead, x.cursor(1))
		}
	}
	first := &OutletProgress{Name: "webhook/ci", Sent: Sent{Shard: 1, Seq: 9, Lost: 2}, Put: []Undelivered{undeliveredEvent(3, true), undeliveredEvent(4, false)}}
	f.want(shard.NotFound, first)
	put := &OutletPut{Outlet{Name: "webhook/ci", About: []byte("{}")}}
	f.want(shard.OK, put)
	f.want(shard.Invalid, &OutletProgress{Name: "webhook/ci", Sent: Sent{Shard: 2}, Put: first.Put})
	f.want(shard.OK, first)
	f.want(shard.OK, first)
	check("a repeated command", 2, 1, 2)

	f.want(shard.OK, &OutletProgress{Name: "webhook/ci", Sent: Sent{Shard: 1, Seq: 9, Mark: OutletDisabled}})
	f.want(shard.OK, first)
	both := []EventRef{{1, 3}, {1, 4}}
	f.want(shard.NotFound, &OutletRedeliver{Name: "webhook/ci", Fleet: "other", Events: both})
	if x, _ := f.Outlet("webhook/ci"); !x.Disabled() {
		t.Error("the outlet is enabled")
	}
	f.want(shard.OK, &OutletRedeliver{Name: "webhook/ci", Events: both})
	if x, _ := f.Outlet("webhook/ci"); x.Disabled() {
		t.Error("the outlet is disabled")
	}
	f.want(shard.OK, first)
	f.want(shard.OK, &OutletRedeliver{Name: "webhook/ci", Events: both, Discard: true})
	check("a late command and a discard after a redelivery", 2, 0, 2)
	f.want(shard.OK, &OutletProgress{Name: "webhook/ci", Sent: Sent{Shard: 1, Seq: 9}, Done: []uint64{3}, Lost: []uint64{4, 5}})
	check("delivered and pruned events", 0, 0, 3)

	many := &OutletProgress{Name: "webhook/ci", Sent: Sent{Shard: 1, Seq: 1 << 20}}
	for seq := range uint64(MaxDeadLetters + 2) {
		many.Put = append(many.Put, undeliveredEvent(10+seq, true))
	}
	f.want(shard.OK, many)
	check("too many dead letters", MaxDeadLetters, MaxDeadLetters, 5)
	if oldest := f.UndeliveredIn("webhook/ci", 1)[0]; oldest.Seq != 12 {
		t.Errorf("the oldest dead letter is %+v", oldest)
	}
	f.want(shard.OK, &OutletRemove{Name: "webhook/ci"})
	f.want(shard.OK, put)
	check("a new outlet with the same name", 0, 0, 0)
}
