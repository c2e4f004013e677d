package chaos

import (
	"context"
	"net/http"

	"github.com/quorate/quorate/chaos/internal/payments"
)

// StartPayments starts exactly_once tasks whose plain HTTP workers rely on the whole of each lease, for Quorate's own
// simulation in virtual time. The cluster must approve pay:counter automatically. If it needs a token, the transport
// must add an administrator's.
func StartPayments(ctx context.Context, seed uint64, urls []string, transport http.RoundTripper) *Payments {
	return payments.Start(ctx, payments.Config{Seed: seed, URLs: urls, Transport: transport})
}

// Payments is the workload of [StartPayments].
type Payments = payments.Load

// paymentFaults prefixes the counts of the faults that the payments inject themselves.
const paymentFaults = "payment faults/"

func (r *run) startPayments(ctx context.Context) *Payments {
	cfg := payments.Config{Seed: r.cfg.Seed, Transport: r.nodes[0].HTTP.Transport, History: &r.promises, Slowdown: r.cfg.slowdown()}
	for _, n := range r.nodes {
		cfg.URLs = append(cfg.URLs, n.Base)
	}
	return payments.Start(ctx, cfg)
}

func (r *run) finishPayments(load *Payments) {
	load.Finish()
	for kind, n := range load.Faults() {
		r.log.With(func() { r.log.Counts[paymentFaults+kind] = n })
	}
}
