package control

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// Replicas must write the same record, also if only one's Go release knows a character.
func TestZoneRecordEscapesNewCharacters(t *testing.T) {
	f := newMembersFixture(t, shard.FormatNow, 3)
	f.want(shard.OK, &NodeZone{RaftID: 1, Zone: "é\U0001FAE9"})
	if got, want := f.lastRecord().Detail, `node n1: zone "é\U0001fae9"`; got != want {
		t.Errorf("the record says %s, want %s", got, want)
	}
}
