package api_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestAllUnservedAddsTheShardsOfOlderNodes(t *testing.T) {
	c := api.Cluster{
		Queue:    []api.QueueStatus{{Capability: "pack:box", Queued: 8}, {Capability: "ship:box", Queued: 3, Workers: 1}},
		Unserved: []api.UnservedQueue{{FleetID: "shop", Capability: "pack:box", Queued: 6}},
	}
	want := []api.UnservedQueue{c.Unserved[0], {Capability: "pack:box", Queued: 2}}
	if got := c.AllUnserved(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
