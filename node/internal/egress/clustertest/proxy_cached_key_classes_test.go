//go:build integration

package clustertest_test

import (
	"net/http"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func taskOfClass(class string) api.TaskSpec {
	return api.TaskSpec{Compliance: []byte(`{"data_classification":"` + class + `"}`)}
}

// The larger case exceeds the number of leases that a node lists for an unnamed call.
func TestCachedKeyBypassesNoDataClass(t *testing.T) {
	for _, others := range []int{1, 70} {
		runKeyCluster(t, func(t *testing.T, k keyCluster) {
			k.put(api.NewCredential{DataClasses: []string{"internal"}})
			first := k.start(0, taskOfClass("internal"))
			cached := k.key(first) + "~r"
			personal := k.start(0, taskOfClass("personal"))
			for range others {
				k.start(0, taskOfClass("internal"))
			}
			k.expect(http.StatusForbidden, cached)
			k.expect(http.StatusOK, cached, "X-Quorate-Task", first.TaskID)
			k.expect(http.StatusOK, k.key(first))

			k.put(api.NewCredential{While: api.WhileLease})
			k.expect(http.StatusOK, cached)

			k.put(api.NewCredential{While: api.WhileTask})
			k.Nodes[0].MustSettle("b1", personal, api.VerdictComplete)
			k.expect(http.StatusOK, cached)
			k.expectCalls(map[string]uint64{first.TaskID: 4})
		})
	}
}

func TestCachedKeyIgnoresTheClassesOfOtherAgents(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		k.put(api.NewCredential{DataClasses: []string{"internal"}})
		own := k.start(0, taskOfClass("internal"))
		k.ExpectCode("", nodetest.Err(k.Nodes[0].ClientWith(k.token).Register(t.Context(), nodetest.Manifest("b2", 0, "other:work"))))
		spec := taskOfClass("personal")
		spec.Action = "other"
		spec.Target = "work"
		k.Submit(spec)
		k.Nodes[0].MustLease("b2")
		k.expect(http.StatusForbidden, k.token)
		k.expect(http.StatusOK, k.key(own)+"~r")
	})
}

func TestPossibleCallerMustHaveAnAllowedClass(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		k.put(api.NewCredential{DataClasses: []string{"internal"}, While: api.WhileLease})
		payer := k.start(0, taskOfClass("internal"))
		internal := k.start(0, taskOfClass("internal"))
		personal := k.start(0, taskOfClass("personal"))
		const header = "X-Quorate-Possible-Caller"
		k.expect(http.StatusOK, k.key(payer), header, internal.TaskID)
		k.expect(http.StatusForbidden, k.key(payer), header, personal.TaskID)
		k.expect(http.StatusForbidden, k.key(personal), header, internal.TaskID)
		k.Nodes[0].MustSettle("b1", personal, api.VerdictComplete)
		k.expect(http.StatusOK, k.key(payer), header, personal.TaskID)
		k.expectCalls(map[string]uint64{payer.TaskID: 2})
	})
}
