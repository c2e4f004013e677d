//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestUnnamedToolCallsIgnoreThePausesOfOtherFleets(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		session := m.connect(0, nil)
		m.hold(0, "")
		second := m.hold(0, "")
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "other"}))
		foreign := m.Submit(api.TaskSpec{Action: "other", Target: "work", FleetID: "other"})
		for _, pause := range []api.Pause{{TaskID: foreign}, {FleetID: "other", Capability: "crm:search"}, {FleetID: "other"}} {
			m.ok(m.Admin.PauseTasks(t.Context(), pause))
			m.Advance(time.Second) // every node has applied it
			m.expect(session, "search", `{}`, "ran search")
		}

		m.ok(m.Admin.PauseTasks(t.Context(), api.Pause{TaskID: second.TaskID}))
		m.Advance(time.Second)
		m.expect(session, "search", `{}`, "error: ", "may be paused")
	})
}
