// Package spec converts between API types and ledger types.
//
// It defines and enforces the limits on a task's names, times and payloads. No other package checks
// them: requests from every API and from the embedded node, and agents' results, all pass through
// this one.
package spec
