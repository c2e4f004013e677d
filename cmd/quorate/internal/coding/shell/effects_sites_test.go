package shell

import "testing"

// A link file holds a token, and its site can be exempt from approvals.
func TestOnlyPeopleCreateLinkFiles(t *testing.T) {
	for line, want := range map[string]string{
		"quorate site add shop --auto-approve 'pay:*'": "quorate site add",
		"quorate site replace shop":                    "quorate site replace",
		"quorate site list":                            "",
	} {
		if got := Parse(line, "/repo").HumanOnly(); got != want {
			t.Errorf("%s: refused as %q, want %q", line, got, want)
		}
	}
}
