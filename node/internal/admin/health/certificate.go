package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// CertificateGauge returns the metric for the expiry of the API certificate in s, which may be nil.
func CertificateGauge(s *pki.Server) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_l2_api_certificate_expiry_timestamp_seconds",
		Help: "Unix time at which the certificate from --tls-cert expires; 0 without one."}, func() float64 {
		if at := s.Expiry(); at != nil {
			return float64(at.Unix())
		}
		return 0
	})
}

// checkCertificates checks the expiry of the nodes' certificate files. Nodes renew the certificates
// of the cluster's own CA themselves.
func checkCertificates(c *api.Cluster, now time.Time, add route.AddCheck) {
	var expired, soon, valid []string
	for _, x := range c.Nodes {
		if x.CertificateExpiresAt == nil {
			continue
		}
		list := &valid
		if left := x.CertificateExpiresAt.Sub(now); left <= 0 {
			list = &expired
		} else if left < pki.ExpiryWarning {
			list = &soon
		}
		*list = append(*list, fmt.Sprintf("%s (%s)", x.NodeID, x.CertificateExpiresAt.UTC().Format(time.RFC3339)))
	}
	const name, hint = "API certificate", "replace the files of --tls-cert and --tls-key; no restart is needed"
	switch {
	case len(expired) > 0:
		add(route.LayerCommunication, name, route.CheckFail, hint, "the certificate has expired on %s", strings.Join(expired, ", "))
	case len(soon) > 0:
		add(route.LayerCommunication, name, route.CheckWarn, hint, "the certificate expires soon on %s", strings.Join(soon, ", "))
	case len(valid) > 0:
		add(route.LayerCommunication, name, route.CheckOK, "", "the certificate expires on %s", strings.Join(valid, ", "))
	}
}
