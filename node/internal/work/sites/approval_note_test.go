package sites

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestApprovalNoteKeepsItsReleasedWords(t *testing.T) {
	const released = "its copy t1 awaits approval at the hub"
	if got := approvalNote("t1", "the hub"); got != released || !AwaitsApproval(api.CopyProgress{Copy: got}) {
		t.Errorf("the note is %q, want %q, which counts as a wait for approval", got, released)
	}
	if other := "its copy t1 is being verified at the hub"; AwaitsApproval(api.CopyProgress{Copy: other}) {
		t.Errorf("%q counts as a wait for approval", other)
	}
}
