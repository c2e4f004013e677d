package sched

import (
	"strings"
	"testing"
)

func TestWorkerNeedsEveryLabel(t *testing.T) {
	for _, c := range []struct {
		has, need string
		want      bool
	}{{"", "", true}, {"a", "", true}, {"a b", "b", true}, {"a b", "b a", true}, {"", "a", false}, {"a", "a b", false}, {"ab", "a", false}} {
		class := Labeled(4, strings.Fields(c.need), Scoped("build:go", "web"))
		for _, offered := range []string{"build:go", "*:*", Scoped("build:*", "web")} {
			if got := Matches([]string{Labeled(4, strings.Fields(c.has), offered)}, class); got != c.want {
				t.Errorf("%q with labels %q matches a class with %q: %t", offered, c.has, c.need, got)
			}
		}
		if Matches([]string{"*:*", Labeled(5, strings.Fields(c.has), "*:*"), Labeled(4, strings.Fields(c.has), "test:go")}, class) {
			t.Errorf("labels %q override the guard or the capability", c.has)
		}
		if got := Unguarded(class); got != Scoped("build:go", "web") {
			t.Errorf("Unguarded returns %q", got)
		}
	}
}
