package apicheck

import (
	"fmt"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"

	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/ledger"
)

// TestGoldenListsKeepReleasedLines guards the routes, flags, help topics, peer messages and ledger encodings,
// which apidiff does not see.
func TestGoldenListsKeepReleasedLines(t *testing.T) {
	for _, list := range []string{
		"chaos/released/testdata/declarations.txt",
		"chaos/released/testdata/routes.txt",
		"cmd/quorate/internal/manual/testdata/released.txt",
		"cmd/quorate/testdata/released.txt",
		"ledger/task/testdata/backlog_format7.txt",
		"ledger/testdata/commands_v1.txt",
		"ledger/testdata/records_v1.txt",
		"ledger/testdata/records_v2.txt",
		"node/testdata/released/messages.txt",
	} {
		b, err := os.ReadFile("../../../" + list)
		if err != nil {
			t.Fatal(err)
		}
		now, checked := slices.Sorted(strings.SplitSeq(string(b), "\n")), 0
		for _, r := range releases.All {
			// Earlier fixtures were committed beside unreleased encodings. e3ee4be has all the released ones.
			if strings.HasPrefix(list, "ledger/") && r.Format < ledger.Format4 {
				continue
			}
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

// The ledger's tests compare each format since 4 with its description, which must not even gain a line.
func TestReleasedFormatsKeepTheirDescriptions(t *testing.T) {
	for _, r := range releases.All {
		if r.Format < ledger.Format4 {
			continue
		}
		list := fmt.Sprintf("ledger/testdata/format%d.txt", r.Format)
		b, err := os.ReadFile("../../../" + list)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(strings.Split(strings.TrimSpace(string(b)), "\n"), r.Lines(t, list)) {
			t.Errorf("%s differs from the file recorded for release %s: restore it, and add a new format", list, r.Commit)
		}
	}
}

// checkDeclarationsAreListed fails if the golden list lacks a package or an exported name of a release.
// A list guards only what it contains.
func checkDeclarationsAreListed(t *testing.T, release *apidiff.Module) {
	t.Helper()
	b, err := os.ReadFile("../../released/testdata/declarations.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for _, match := range regexp.MustCompile(`(?m)^(?:const|var|func|type) ([\w/.]+)`).FindAllSubmatch(b, -1) {
		listed[module+"/"+string(match[1])] = true
	}
	// The list names a type by its alias, if it has one.
	for _, p := range release.Packages {
		for _, name := range p.Scope().Names() {
			alias, ok := p.Scope().Lookup(name).Type().(*types.Alias)
			if ok && listed[p.Path()+"."+name] {
				listed[types.Unalias(alias).String()] = true
			}
		}
	}
	for _, p := range release.Packages {
		missing := slices.DeleteFunc(p.Scope().Names(), func(name string) bool {
			return p.Name() == "main" || !token.IsExported(name) || listed[p.Path()+"."+name]
		})
		if len(missing) > 0 {
			t.Errorf("declarations.txt lacks released names of %s: %v", p.Path(), missing)
		}
	}
}
