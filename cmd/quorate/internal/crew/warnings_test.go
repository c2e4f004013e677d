package crew

import (
	"slices"
	"strconv"
	"testing"

	"github.com/quorate/quorate/node/api/backlog"
)

func TestWarningsAreLimited(t *testing.T) {
	var flags []backlog.Flag
	for i := range maxWarnings + 1 {
		flags = append(flags, backlog.Flag{Kind: flagWarning, Detail: strconv.Itoa(i)})
	}
	if got := latestWarnings(append(flags, backlog.Flag{Kind: flagStash})); !slices.Equal(got, flags[1:]) {
		t.Errorf("got %v, want %v", got, flags[1:])
	}
}
