package apicheck

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
)

// TestGoldenListsKeepReleasedLines guards the routes, flags and peer messages,
// which apidiff does not see.
func TestGoldenListsKeepReleasedLines(t *testing.T) {
	for _, list := range []string{
		"chaos/released/testdata/declarations.txt",
		"chaos/released/testdata/routes.txt",
		"cmd/quorate/testdata/released.txt",
		"node/testdata/released/messages.txt",
	} {
		b, err := os.ReadFile("../../../" + list)
		if err != nil {
			t.Fatal(err)
		}
		now, checked := slices.Sorted(strings.SplitSeq(string(b), "\n")), 0
		for _, r := range releases.All {
			for _, line := range r.Lines(t, list) {
				checked++
				if _, found := slices.BinarySearch(now, line); !found {
					t.Errorf("%s lacks a line of release %s: %s", list, r.Commit, line)
				}
			}
		}
		if checked == 0 {
			t.Errorf("no release has %s", list)
		}
	}
}
