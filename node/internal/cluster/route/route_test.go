package route

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/raftstore"
)

func TestStoppingLeaderRedirectsItsCallers(t *testing.T) {
	if got := EncodeResponse(nil, raftstore.ErrStopped); !bytes.Equal(got, []byte{statusNotLeader}) {
		t.Errorf("response %q", got)
	}
}
