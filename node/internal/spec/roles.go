package spec

import (
	"slices"

	"github.com/quorate/quorate/node/api"
)

// SubmitsAsAgent reports whether the agent role is the only one of roles that permits submitting and judging tasks.
func SubmitsAsAgent(roles []string) bool {
	return slices.Contains(roles, api.RoleAgent) && !slices.Contains(roles, api.RoleSubmitter) && !slices.Contains(roles, api.RoleAdmin)
}
