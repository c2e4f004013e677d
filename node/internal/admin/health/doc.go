// Package health reports the state of the node, the cluster and individual tasks.
//
// [Health] implements the status, doctor and why operations, and computes the metrics that are
// collected at scrape time. It reads from the other services and never modifies them.
//
// # Diagnosis
//
// layer.go decides the layer of a task's failure, for both doctor and why. Package streak records recent failures, and
// diagnosis.go turns them into warnings. One run reads the examples of at most 32 streaks of attempts, and counts the
// dead letters of at most 8 fleets by cause, with the budget of one request each.
//
// # Sites
//
// A site may be offline for weeks, so its absence is one result (sites.go), and no fault of agents or tasks. Links are not
// counted as agents, carriers form no queue, a task that waits for an absent link counts as delayed, and a task that is
// unknown until its link reports is not in doubt.
//
// # Tests
//
//   - Each layer's failure is named to its own fleet, until its cause ends: TestDiagnosisNamesTheFailingLayer in
//     ../clustertest.
//   - Alert rules and dashboard queries match real metrics. They are also evaluated if promtool is installed. Run
//     "go test -tags e2e ./node/internal/admin/e2etest -run AlertsAndDashboard".
//   - One cluster hides no alert of another: TestAlertsOfTwoClusters in chaos/e2e/interop, with a real Prometheus.
//   - Task counts are exact or marked as partial: TestCountsAreExactOrPartial in ../clustertest.
//   - A recommended command runs as printed and cures its cause: package ../advicetest.
package health
