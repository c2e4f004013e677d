// Package blueprint stores tested combinations of model, harness and hardware, and finds those that
// suit a given machine.
//
// A blueprint may contain shell commands as checks. No node runs them. An agent on the host does,
// and the cluster takes the results from its own record of that agent's task (runs.go).
package blueprint
