// Package health reports the state of the node, the cluster and individual tasks.
//
// [Health] implements the status, doctor and why operations, and computes the metrics that are
// collected at scrape time. It reads from the other services and never modifies them.
//
// # Tests
//
//   - Alert rules and dashboard queries match real metrics. They are also evaluated if promtool is installed. Run
//     "go test ./node -run AlertsAndDashboard".
//   - One cluster hides no alert of another: TestAlertsOfTwoClusters in chaos/e2e/interop, with a real Prometheus.
//   - Task counts are exact or marked as partial: TestCountsAreExactOrPartial in ../clustertest.
//   - A recommended command runs as printed and cures its cause: package ../advicetest.
package health
