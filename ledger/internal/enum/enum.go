package enum

import (
	"fmt"
	"strings"
)

func Name(names []string, i uint8) string {
	if int(i) >= len(names) {
		return ""
	}
	return names[i]
}

func Parse(what string, names []string, name string) (int, error) {
	for i, n := range names {
		if Matches(name, n) {
			return i, nil
		}
	}
	return 0, fmt.Errorf("ledger: unknown %s %q", what, name)
}

// Matches reports whether written matches word, ignoring case, surrounding space and the difference
// between - and _.
func Matches(written, word string) bool {
	return written == word || strings.EqualFold(strings.ReplaceAll(strings.TrimSpace(written), "-", "_"), strings.ReplaceAll(word, "-", "_"))
}
