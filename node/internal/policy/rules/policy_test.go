package rules

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/policy"
)

// A wildcard matches everything, even on its own. A pattern that cannot match is an error.
func TestAutoApprove(t *testing.T) {
	for pattern, want := range map[string]string{"*": "deploy:web pay:bill", "*:*": "deploy:web pay:bill", "deploy:*": "deploy:web", "*:bill": "pay:bill", "pay:bill": "pay:bill",
		"deploy": "not ACTION:TARGET", "dep*:web": "matches nothing", "deploy:web ": "matches nothing", "": "not ACTION:TARGET"} {
		var got []string
		rule := autoApprove([]string{pattern})
		for _, in := range []policy.Intent{{Action: "deploy", Target: "web"}, {Action: "pay", Target: "bill"}} {
			if rule(in).Approve {
				got = append(got, in.Action+":"+in.Target)
			}
		}
		if err := CheckAutoApprove(pattern); err != nil && len(got) == 0 {
			got = append(got, err.Error())
		}
		if s := strings.Join(got, " "); !strings.Contains(s, want) {
			t.Errorf("%q: %s, want %s", pattern, s, want)
		}
	}
}
