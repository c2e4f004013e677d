// Package health reports the state of the node, the cluster and individual tasks.
//
// [Health] implements the status, doctor and why operations, and computes the metrics that are
// collected at scrape time. It reads from the other services and never modifies them.
package health
