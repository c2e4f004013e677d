//go:build integration

package nodetest_test

import (
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node/client"
)

// startScenarios starts the scripts of package scenarios in the simulation's cluster. It sets the fields of cfg that
// depend on that cluster.
func (s *simulation) startScenarios(cfg chaos.ScenarioConfig) {
	host := s.c.NewHost()
	urls := s.c.URLs()[:founders]
	cfg.Client = func(cfg client.Config) *client.Client {
		cfg.URLs = urls
		return host.Client(cfg)
	}
	cfg.Serve = s.serveOrigin
	heldFormat := s.heldFormat // only the loop's goroutine may read the field
	cfg.HeldFormat = func() uint8 {
		if s.held.Load() && !s.releasing.Load() {
			return heldFormat
		}
		return 0
	}
	cfg.Secure = s.c.AdminToken != ""
	cfg.Report = s.report
	s.scenarios = chaos.StartScenarios(s.t.Context(), cfg)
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
