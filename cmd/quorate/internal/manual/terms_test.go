package manual

import (
	"slices"
	"testing"
)

func TestVerbAndItsNounAreOneTerm(t *testing.T) {
	for words, want := range map[string]int{
		"depend dependency dependencies": 1,
		"notify notified notifications":  1,
		"approve approval":               1,
		"deploy deployed deployment":     1,
		"encrypted encryption":           1,
		"reserve reservation":            1,
		"rotate rotation":                1,
		"replicate replication":          1,
		"sign signal":                    2,
		"act action":                     2,
	} {
		if got := slices.Compact(terms(words)); len(got) != want {
			t.Errorf("terms(%q) = %q, want %d terms", words, got, want)
		}
	}
}

func TestNegationsAreSpelledOut(t *testing.T) {
	const text = "Isn't won't can't"
	if got, want := terms(text), terms("is not will not cannot"); !slices.Equal(got, want) {
		t.Errorf("terms(%q) = %q, want %q", text, got, want)
	}
}
