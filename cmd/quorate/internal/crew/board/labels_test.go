package board

import (
	"strings"
	"testing"
)

func TestOnlyAHeadingOrABareStatusSkipsOpenCheckboxes(t *testing.T) {
	for file, want := range map[string]string{
		"**Fixed on Monday**: the login page.\n\n- [ ] A\n- [ ] B":    "A|B",
		"**Released in May**\n- [x] A\n- [ ] B":                       "B",
		"Shipped v2, and these remain:\n- [ ] A":                      "A",
		"Complete the following before Friday:\n- [ ] A":              "A",
		"Complete these:\n- [ ] A":                                    "A",
		"Deployed yesterday.\n\n- [ ] A":                              "A",
		"Done:\n- [ ] A\n\nWaiting for you to pick up:\n- [ ] B":      "B",
		"Merged last week: the cart.\n\n- Cart\n  - [ ] A\n  - [ ] B": "A|B",
		"- Fixed in part\n  - [ ] A\n  - [x] B":                       "A",
		"- Header, fixed\n  - [ ] A":                                  "A",
		"- [ ] A\n\nFixed on Monday:\n- B\n- [ ] C":                   "A|C",
		"- [ ] A\n\n**Blocked:**\n- [ ] B":                            "A",
		"- [ ] A\n\nFuture work:\n- [ ] B":                            "A",
		"- [ ] A\n\nPlease do NOT do these:\n- [ ] B":                 "A",
		"- [ ] A\n- Later\n  - [ ] B":                                 "A",
		"- [ ] A\n- Ideas / Someday\n  - [ ] B":                       "A",
		"- [ ] A\n- Archive\n  - [ ] B":                               "A",
		"- [ ] A\n## Fixed on Monday\n- [ ] B":                        "A",
	} {
		for _, split := range []string{SplitAuto, SplitOpen} {
			f, err := Parse([]byte(file), split)
			var titles []string
			for _, e := range f.Entries {
				titles = append(titles, e.Title())
			}
			if got := strings.Join(titles, "|"); err != nil || got != want {
				t.Errorf("%q with split %v: got %q, %v; want %q", file, split, got, err, want)
			}
		}
	}
}
