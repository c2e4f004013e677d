// Package enrol prepares a new node's data directory from an [Invitation], so that nobody copies the cluster key by hand.
//
// The new host trusts only the CA whose fingerprint the invitation has, and its token works once. The identity file is written
// last, so an interrupted enrolment leaves no directory that could start. Package join takes over when the node starts.
package enrol
