package board

import (
	"strings"
	"testing"
)

func TestRemedyForAmbiguousLinesWorks(t *testing.T) {
	const file = "Things for this week\n\n@fix rounding\n@add coupons\n\nAsk Bob if unsure.\n"
	_, err := ParseAndConfirm([]byte(strings.ReplaceAll(file, "@", "")), t.Output(), func(string) bool { return false })
	if err == nil || !strings.Contains(err.Error(), `begin each task with "- [ ] "`) {
		t.Errorf("got %v, want the advice to use checkboxes", err)
	}
	f, err := Parse([]byte(strings.ReplaceAll(file, "@", "- [ ] ")), SplitAuto)
	if err != nil || len(f.Entries) != 2 {
		t.Errorf("with checkboxes: got %+v and %v, want two tasks", f, err)
	}
}
