package chaos

import (
	"context"
	"net/http"

	"github.com/quorate/quorate/chaos/internal/delivery"
)

// StartDelivery starts tasks at every delivery level and with every way out of an unknown outcome, for Quorate's own
// simulation in virtual time. The function connect returns an HTTP client for a person with a role, and report receives
// each violation.
func StartDelivery(ctx context.Context, seed uint64, urls []string, connect func(person, role string) *http.Client, report func(rule, format string, args ...any)) *Delivery {
	return delivery.Start(ctx, delivery.Config{Seed: seed, URLs: urls, Connect: connect, Report: report})
}

// Delivery is the workload of [StartDelivery].
type Delivery = delivery.Load
