package chaos

import (
	"context"

	"github.com/quorate/quorate/chaos/internal/jobs"
	"github.com/quorate/quorate/chaos/internal/spending"
)

// Workloads of Quorate's own simulations in virtual time, and their configurations.
type (
	Jobs           = jobs.Load
	JobsConfig     = jobs.Config
	Spending       = spending.Load
	SpendingConfig = spending.Config
)

// StartJobs starts ordinary tasks whose workers record their leases and handoffs.
func StartJobs(ctx context.Context, cfg JobsConfig) *Jobs { return jobs.Start(ctx, cfg) }

// StartSpending starts tasks that call a mock model provider until their budgets refuse.
func StartSpending(ctx context.Context, cfg SpendingConfig) *Spending {
	return spending.Start(ctx, cfg)
}
