//go:build integration

package nodetest_test

import (
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node/client"
)

// startScenarios starts the scripts of package scenarios within the given period. The site may be nil.
func (s *simulation) startScenarios(seed uint64, spread time.Duration, site *chaos.ScenarioSite) {
	host := s.c.NewHost()
	urls := s.c.URLs()[:founders]
	connect := func(cfg client.Config) *client.Client {
		cfg.URLs = urls
		return host.Client(cfg)
	}
	held := func() bool { return s.held.Load() && !s.releasing.Load() }
	s.scenarios = chaos.StartScenarios(s.t.Context(), chaos.ScenarioConfig{Seed: seed, Client: connect, Secure: s.c.AdminToken != "",
		Serve: s.serveOrigin, FormatHeld: held, Site: site, Spread: spread, Report: s.report})
}

// finishScenarios runs the loop until the scripts have ended.
func (s *simulation) finishScenarios() {
	var finished atomic.Bool
	s.era.requests.Go(func() {
		defer finished.Store(true)
		s.scenarios.Finish(s.era.ctx)
	})
	for !finished.Load() {
		s.pass(time.Second)
	}
	logf("the scenarios have ended")
	printChecks(s.scenarios.Checks())
}
