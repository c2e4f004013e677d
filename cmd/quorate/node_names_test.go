package main

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestHostNameSelectsItsOnlyNode(t *testing.T) {
	nodes := []api.ClusterNode{
		{NodeID: "n1-0000000a"}, {NodeID: "n1-b-0000000b"}, {NodeID: "n2-0000000c"}, {NodeID: "n2"},
		{NodeID: "n3-0000000d", State: "removed"}, {NodeID: "n3-0000000e"}, {NodeID: "n4-east"},
	}
	for name, want := range map[string]string{"n1": "n1-0000000a", "n2": "n2", "n3": "", "n4": "n4"} {
		if got, err := nodeNamed(nodes, name); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
		}
	}
}
