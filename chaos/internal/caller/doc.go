// Package caller is the plain HTTP client of the workloads that record the cluster's own responses. An SDK would hide
// those behind its retries. A [Caller] sends each request to a random node, through a network that delays and
// duplicates it, and draws its workload's random choices from one seed.
package caller
