// Package realtime runs a [Cluster] of nodes in this process, on real sockets and disks and in real time.
//
// Use it only for a test that needs one of those, or a subprocess; package nodetest is faster and repeatable. Such tests are
// in the package e2etest of the folder that they test, and "make e2e" runs them. The timeouts are long, so that a loaded machine
// fails no test. [CoreOf] returns a node's services.
package realtime
