//go:build e2e

package e2etest_test

func init() {
	offline := alertCases[0] // for its type
	offline.name = "QuorateSiteOffline"
	offline.summary = "A site has been offline for 2d 0h 0m 0s."
	offline.labels = nil
	offline.metrics = map[string]string{"quorate_l2_site_longest_absence_seconds": "172800"}
	alertCases = append(alertCases, offline)
}
