package dispatch

import (
	"slices"
	"strings"
	"testing"
)

// Peer messages about idle agents and remote assignments are accepted or ignored as a whole.
func TestBetterAgentNoticesAreBounded(t *testing.T) {
	x := newRemoteIdle()
	x.handleAnnouncement(1, []byte(`["a","b"]`))
	for _, bad := range []string{``, `{`, `"a"`, `[1]`, `[` + strings.Repeat(`"a",`, maxIdleCaps) + `"b"]`} {
		x.handleAnnouncement(1, []byte(bad))
	}
	if list := slices.Sorted(slices.Values(x.List())); !slices.Equal(list, []string{"a", "b"}) {
		t.Errorf("%q wait", list)
	}
	x.handleAnnouncement(2, []byte(`["b"]`))
	x.Set(1, nil)
	if at := x.take("b"); at != 2 || x.some.Load() || x.take("a") != 0 {
		t.Errorf("b waits at %d; %q", at, x.List())
	}
	(&Dispatcher{remoteIdle: x}).onRemoteAssignment(1, remoteAssignment{Agent: "a"}) // no task, because that would need an agent slot or a lease table
}
