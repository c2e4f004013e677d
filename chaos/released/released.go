package released

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Check fails the test if the golden file has a line that is missing from the current lines, which are
// passed as now. If add is true, it also adds the new lines to the file.
func Check(t testing.TB, file string, add bool, now []string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil && !add {
		t.Fatal(err)
	}
	before := strings.FieldsFunc(string(b), func(r rune) bool { return r == '\n' })
	there := make(map[string]bool, len(now))
	for _, line := range now {
		there[line] = true
	}
	if len(there) == 0 {
		t.Fatalf("%s: found no current items to compare", file)
	}
	for _, line := range before {
		if !there[line] {
			t.Errorf("%s: released item was removed, but programs rely on it: %s", file, line)
		}
	}
	if !add {
		return
	}
	all := append(slices.Clone(now), before...)
	slices.Sort(all)
	if err := os.WriteFile(file, []byte(strings.Join(slices.Compact(all), "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}
