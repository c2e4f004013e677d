package wire

import (
	"reflect"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// A lease's pitfalls survive the stream encoding.
func TestPitfallsOfALease(t *testing.T) {
	l := api.Lease{TaskID: "t1", Epoch: 2, Action: "push", Target: "repo", Pitfalls: []api.Pitfall{{PitfallID: "p1", Tool: "git", Error: "rejected", WrittenBy: "a", Fix: "pull", FixBy: "b", Reports: 3}}}
	b, err := (&SessionResponse{Tasks: []api.Lease{l, {TaskID: "t2"}}}).append(nil)
	if err != nil {
		t.Fatal(err)
	}
	var got SessionResponse
	if err := got.read(b); err != nil || len(got.Tasks) != 2 || !reflect.DeepEqual(got.Tasks[0], l) || got.Tasks[1].Pitfalls != nil {
		t.Errorf("%+v, %v", got.Tasks, err)
	}
}
