// Package reporting generates compliance reports on a node, and has the cluster sign them.
//
// The node builds the report from its own audit log, and commits the report's digest as an audit record. The
// report ends in that record's inclusion proof, whose checkpoint the nodes sign as they sign any other. A request
// only selects among what the log contains, so no caller can have its own text signed.
package reporting
