//go:build e2e

package applications

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestPythonApprovals(t *testing.T) {
	t.Parallel()
	python := findPython(t)
	c := startClusterOf(t, currentBinary(t))
	approver, err := c.admin.CreateToken(t.Context(), api.NewToken{Name: "approver", Roles: []string{"approver"}, FleetID: "default"})
	must(t, err)
	env := append(c.environment(t, "default"), "QUORATE_APPROVER_TOKEN="+approver.Token)
	run(t, pythonTests, env, python, "-m", "unittest", "approvals")
}
