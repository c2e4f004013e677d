package rules

import (
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/route"
	"github.com/quorate/quorate/node/policy"
)

// Rules decide which tasks may be, at which level, and who has to approve them.
type Rules struct {
	*route.Router
	book   ruleBook
	policy policy.Func
	auto   policy.Func // the part of policy that says what needs no human
	// Distrusts says whether a fleet has a person approve what an agent declares.
	Distrusts func(fleet, capability, agent string) bool
	// Uncertified refuses what an agent declares without the certificate that its fleet asks for.
	Uncertified func(fleet, capability, agent string) *api.Error
	// Alone says whether a fleet's tasks are for one agent that is tested: nothing real is done there.
	Alone func(fleet string) bool
}

// New has tasks decided about by own, which may be nil, by patterns of what needs no
// human, and by the fleets' rule packs.
func New(r *route.Router, own policy.Func, approved []string) *Rules {
	n := &Rules{Router: r, policy: autoApprove(approved), auto: autoApprove(approved), Alone: func(string) bool { return false }}
	if own != nil {
		auto := n.policy
		n.policy = func(in policy.Intent) policy.Ruling {
			r := strictestRuling(own, in)
			if a := auto(in); a.Approve && !r.Refuse && !r.Approve && r.Approvers == 0 {
				r.Approve, r.Rule, r.Pack = true, a.Rule, a.Pack
			}
			return r
		}
	}
	r.AskAgain = n.Revalidate
	n.answers()
	return n
}
