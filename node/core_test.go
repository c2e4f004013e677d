package node

import (
	"reflect"
	"slices"
	"testing"
)

// A function or interface that closeCycles forgets would panic only on the first request that needs it.
func TestEveryDependencyIsSet(t *testing.T) {
	optional := []string{"rules.Rules.policy", "audit.Audit.JournalLost"}
	n := startCluster(t, 1, nil).nodes[0].core.Load()
	for _, service := range append([]any{n.Router, n.Control}, n.services...) {
		v := reflect.ValueOf(service).Elem()
		for field, value := range v.Fields() {
			name := v.Type().String() + "." + field.Name
			kind := field.Type.Kind()
			if (kind == reflect.Func || kind == reflect.Interface) && value.IsNil() && !slices.Contains(optional, name) {
				t.Errorf("%s is nil", name)
			}
		}
	}
	if n.Sched == nil || len(n.health.Checkers) == 0 {
		t.Errorf("scheduler %v and %d health checkers, want both set", n.Sched, len(n.health.Checkers))
	}
}
