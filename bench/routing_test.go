//go:build e2e

package bench

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

func TestRoutingScenario(t *testing.T) {
	cfg := RoutingConfig{Agents: 4, Capabilities: 2, Tasks: 20, Seed: 3}
	agents, tasks := cfg.scenario()
	if again, same := cfg.scenario(); !reflect.DeepEqual(agents, again) || !reflect.DeepEqual(tasks, same) {
		t.Error("one seed gave two scenarios")
	}
	if !oracleChoice(agents, routingTask{}).Degrades || tasks[9].Half != 0 || tasks[10].Half != 1 {
		t.Errorf("the best agent must degrade half-way: %+v", agents)
	}
	for _, bad := range []RoutingConfig{{Agents: 1}, {Agents: maxRoutingAgents + 1}, {Capabilities: maxRoutingCapabilities + 1}, {Tasks: -1}, {Tasks: maxRoutingTasks + 1}} {
		if _, err := Routing(t.Context(), bad); err == nil {
			t.Errorf("%+v was accepted", bad)
		}
	}
}

// The test sets no target, because other tests share the machine. Package agents checks it in virtual time.
func TestRoutingOnProcesses(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	r, err := Routing(t.Context(), RoutingConfig{Binary: executable(t), Tasks: 40, Seed: 1, Secure: true, Out: &out})
	ran := 0
	for _, a := range r.Agents {
		ran += a.Tasks[0] + a.Tasks[1]
	}
	if err != nil || ran != 40 || r.Quorate > r.Oracle || r.RoundRobin >= r.Oracle || !strings.Contains(out.String(), "round-robin") {
		t.Errorf("%+v, %v\n%s", r, err, &out)
	}
}
