package chaos

import (
	"context"

	"github.com/quorate/quorate/chaos/internal/scenarios"
)

// These types give Quorate's own simulations in virtual time a workload of scripts with fixed outcomes.
type (
	// Scenarios is the workload of [StartScenarios].
	Scenarios = scenarios.Load
	// ScenarioConfig configures [Scenarios].
	ScenarioConfig = scenarios.Config
	// ScenarioSite is the site of a [ScenarioConfig].
	ScenarioSite = scenarios.Site
)

// StartScenarios starts one script for each feature. Call Close to stop them.
func StartScenarios(ctx context.Context, cfg ScenarioConfig) *Scenarios {
	return scenarios.Start(ctx, cfg)
}
