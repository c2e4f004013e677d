package sched

import "testing"

func TestScopes(t *testing.T) {
	plain, open, exclusive := "do:it", Scoped("do:it", "pay"), Exclusive("do:it", "pay")
	for _, x := range []struct {
		pattern string
		want    [3]bool // for the plain, the open and the exclusive class
	}{
		{"do:it", [3]bool{true, true, false}},
		{"*:*", [3]bool{true, true, false}},
		{Scoped("do:*", "pay"), [3]bool{false, true, true}},
		{Scoped("*:*", "web"), [3]bool{}},
		{Scoped("*:*", "*"), [3]bool{}},
		{Scoped("undo:it", "pay"), [3]bool{}},
	} {
		for i, class := range []string{plain, open, exclusive} {
			if got := Matches([]string{x.pattern}, class); got != x.want[i] {
				t.Errorf("%q matches %q: %v", x.pattern, class, got)
			}
			if got := Matches([]string{Guarded(3, x.pattern)}, Guarded(3, class)); got != x.want[i] {
				t.Errorf("guarded, %q matches %q: %v", x.pattern, class, got)
			}
			if Matches([]string{x.pattern}, Guarded(3, class)) {
				t.Errorf("%q matches the guarded %q", x.pattern, class)
			}
		}
	}
}
