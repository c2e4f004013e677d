package eligibility

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/policy"
)

// A wildcard matches everything, even on its own. A pattern that cannot match is an error.
func TestAutoApprove(t *testing.T) {
	for pattern, want := range map[string]string{"*": "deploy:web pay:bill", "*:*": "deploy:web pay:bill", "deploy:*": "deploy:web", "*:bill": "pay:bill", "pay:bill": "pay:bill",
		"deploy": "not ACTION:TARGET", "dep*:web": "matches nothing", "deploy:web ": "matches nothing", "": "not ACTION:TARGET"} {
		var got []string
		r := route.New(&route.Settings{}, bootstrap.Identity{}, 0, nil, nil)
		n := New(r, fleet.New(r, resource.NewStore(r, nil)), nil, nil, []string{pattern})
		for _, in := range []policy.Intent{{Action: "deploy", Target: "web"}, {Action: "pay", Target: "bill"}} {
			if n.Approves("default", in.Action+":"+in.Target) {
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
