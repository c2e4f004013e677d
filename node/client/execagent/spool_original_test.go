package execagent

import (
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestOriginalIsKeptAsLongAsItsOutcome(t *testing.T) {
	root := t.TempDir()
	s := testSpool(t, root, "saved")
	want := original{TaskID: "saved", Epoch: 3, Attempt: 1, Completed: true, Output: []byte(" 7\xff")}
	s.saveOriginal(want)
	s.saveOriginal(original{TaskID: "without-outcome", Epoch: 3})

	restarted := testSpool(t, root)
	if got := slices.Collect(restarted.originals()); !reflect.DeepEqual(got, []original{want}) {
		t.Errorf("after a restart: got %+v, want %+v", got, want)
	}
	restarted.Done(api.Held{TaskID: "saved", Epoch: 3}, nil)
	if got := slices.Collect(testSpool(t, root, "saved").originals()); len(got) > 0 {
		t.Errorf("after the report: got %+v, want none", got)
	}
}
