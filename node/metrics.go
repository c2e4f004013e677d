package node

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// nonMemberMetrics returns the metrics handler of a non-member: a gateway, or a node whose cluster
// has not formed yet.
func (n *Node) nonMemberMetrics() http.Handler {
	r := route.ProcessMetrics(Version())
	members := prometheus.NewGauge(prometheus.GaugeOpts{Name: "quorate_l5_gateway_members", Help: "Cluster members that this gateway can forward requests to."})
	for _, u := range n.Gateway() {
		if u != "" {
			members.Inc()
		}
	}
	r.MustRegister(members, health.CertificateGauge(n.cfg.certificate))
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{})
}
