//go:build integration

package nodetest_test

import (
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node/api"
)

// startDelivery starts the workload that checks the sentences of docs/understand/guarantees.md.
func (s *simulation) startDelivery(seed uint64) (stop func()) {
	connect := func(person, role string) *http.Client {
		if s.c.AdminToken == "" {
			return s.c.HTTP("")
		}
		return s.c.HTTP(s.c.Token(api.NewToken{Name: person, Roles: []string{role}}))
	}
	s.delivery = chaos.StartDelivery(s.t.Context(), seed, s.c.URLs()[:founders], connect, s.report)
	s.after(6*time.Second, func() { s.stallAllLogs(time.Second) }) // before the faults, which often spoil a probe of durability
	return func() {
		s.delivery.Close()
		printChecks(s.delivery.Checks())
	}
}

// outlastRequests stalls all logs for longer than a node waits for a commit, so that requests get its final error.
func (s *simulation) outlastRequests() {
	const stall = 13 * time.Second
	for len(s.era.timers) > 0 { // another fault would spoil the probe of durability
		s.pass(time.Second)
	}
	s.pass(recoveryTime)
	s.awaitSuspects()
	logf("stall of all logs for %v", stall)
	s.stallAllLogs(stall)
	s.pass(stall)
}

// stallAllLogs stalls the fsyncs of all nodes, so that no write may be acknowledged for d.
func (s *simulation) stallAllLogs(d time.Duration) {
	for _, n := range s.era.members {
		n.StallLog(d)
	}
	s.tellDelivery(func(l *chaos.Delivery) { l.LogsStalled(time.Now().Add(d)) })
}

// tellDelivery passes an event on to that workload, if this simulation runs it.
func (s *simulation) tellDelivery(event func(*chaos.Delivery)) {
	if s.delivery != nil {
		event(s.delivery)
	}
}
