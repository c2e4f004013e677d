// Package applications tests programs that use the SDKs, as real processes on a secure three-node
// cluster: the examples in docs/examples, workers under repeated SIGKILL, and the features that only
// the Python SDK has. It has only tests. A language is skipped if its tools are missing.
package applications
