//go:build e2e

package node_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/testhook"
)

// A function or interface that closeCycles forgets would panic only on the first request that needs it.
func TestEveryDependencyIsSet(t *testing.T) {
	optional := []string{"rules.Rules.policy", "audit.Audit.JournalLost"}
	member := realtime.Start(t, 1, nil).Nodes[0]
	n := realtime.CoreOf(member)
	for _, service := range append([]any{n.Router, n.Control}, testhook.Inspect(member).Services...) {
		v := reflect.ValueOf(service).Elem()
		for field, value := range v.Fields() {
			name := v.Type().String() + "." + field.Name
			kind := field.Type.Kind()
			if (kind == reflect.Func || kind == reflect.Interface) && value.IsNil() && !slices.Contains(optional, name) {
				t.Errorf("%s is nil", name)
			}
		}
	}
	if n.Sched == nil || len(n.Health.Checkers) == 0 {
		t.Errorf("scheduler %v and %d health checkers, want both set", n.Sched, len(n.Health.Checkers))
	}
}
