//go:build integration

package nodetest_test

import (
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/memnet"
)

// recoveryTime is how long after a fault the cluster may still be catching up.
const recoveryTime = 2 * time.Second

// model has the workloads that run beside the payments: ordinary leases with their handoffs, and money.
type model struct {
	jobs     *chaos.Jobs
	spending *chaos.Spending
	provider *memnet.Host // of the spending workload's model
}

// startModel starts the workloads. To save time, only some seeds run the jobs, and only secure clusters spend money.
// The cluster must approve buy:tokens automatically.
func (s *simulation) startModel(seed uint64, withJobs bool) {
	urls := s.c.URLs()[:founders]
	connect := func() *client.Client { return s.c.Client(client.Config{URLs: urls}) }
	transport := s.c.BusyTransport()
	report := func(rule, format string, args ...any) {
		if aborted := s.t.Failed(); !aborted || rule != "incomplete" {
			s.report(rule, format, args...)
		}
	}
	// Workloads with one seed would make the same choices.
	s.model.jobs = chaos.StartJobs(s.t.Context(), chaos.JobsConfig{Seed: seed + 1<<32, URLs: urls, Transport: transport, Connect: connect, Idle: !withJobs, Report: report})
	s.model.spending = chaos.StartSpending(s.t.Context(), chaos.SpendingConfig{Seed: seed + 2<<32, URLs: urls, Transport: transport, Serve: s.serveProvider, HasKey: s.c.Key() != nil, Report: report})
}

// serveOrigin starts a server that the proxy may call, and returns its URL.
func (s *simulation) serveOrigin(origin http.Handler) string {
	url, _ := s.c.Mock(origin)
	return url
}

func (s *simulation) serveProvider(provider http.Handler) string {
	url, host := s.c.Mock(provider)
	s.model.provider = host.Host
	return url
}

// ifSpending tells the spending workload of a fault. The site simulation shares the faults, but has no model.
func (m model) ifSpending(notify func(*chaos.Spending)) {
	if m.spending != nil {
		notify(m.spending)
	}
}

func (m model) restoring() {
	m.jobs.Restoring()
	m.spending.Restoring()
}

// finish returns once the open tasks have ended. Call it after the last fault.
func (m model) finish() {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	jobs.Go(m.jobs.Finish)
	m.spending.Finish()
}

// checkModel stops the workloads and checks their histories.
func (s *simulation) checkModel() {
	s.model.jobs.Close()
	s.model.spending.Close()
	printChecks(s.model.jobs.Check())
	printChecks(s.model.spending.Check())
}

// passCalmly runs the loop without a fault. If the only task shard keeps its leader, time limits apply to its leases.
func (s *simulation) passCalmly(d time.Duration) {
	s.pass(recoveryTime)
	term := func(shard uint32) uint64 {
		status, _ := s.c.Leader(shard).Router().Store.ShardStatus(shard)
		return status.Term
	}
	before := term(1)
	controlTerm := term(0)
	since := time.Now()
	for end := since.Add(d - recoveryTime); time.Now().Before(end); {
		began := time.Now()
		s.pass(min(loopInterval, time.Until(end)))
		if now := term(0); now != controlTerm {
			controlTerm = now
			s.model.jobs.ControlLeaderChanged(began)
		}
	}
	if term(1) == before {
		s.model.jobs.WasCalm(since)
	}
}
