//go:build integration

package clustertest_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/taskkey"
)

func TestWhyNamesAnOpenMCPStream(t *testing.T) {
	runCRM(t, oldEra, func(t *testing.T, m *crm) {
		m.serveBehindGateway(new(atomic.Bool))
		first, second := m.hold(0, ""), m.hold(0, "")
		expect := func(when string, held api.Lease, want bool) {
			t.Helper()
			m.Advance(100 * time.Millisecond)
			why, err := m.Admin.Why(t.Context(), held.TaskID)
			m.ok(why, err)
			if got := strings.Contains(strings.Join(why.Details, "\n"), "client.close()"); got != want {
				t.Errorf("%s: the details %q name the remedy: %t, want %t", when, why.Details, got, want)
			}
		}
		key := taskkey.Key{Token: m.token, Task: first.TaskID, Epoch: first.Epoch}.Text(first.LedgerFormat)
		for _, node := range m.Nodes {
			session := m.connectWith(node.URL+"/v1/proxy/crm", m.HTTP(key))
			expect("its own stream", first, true)
			expect("another task's stream", second, false)
			m.ok(nil, session.Close())
			expect("a closed stream", first, false)
		}
		defer m.connectWith(m.Nodes[1].URL+"/v1/proxy/crm", m.HTTP(m.token)).Close()
		expect("an unnamed stream", second, true)
	})
}
