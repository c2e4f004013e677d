// Package blueprint stores tested combinations of model, harness and hardware, and finds those that
// suit a given machine.
package blueprint
