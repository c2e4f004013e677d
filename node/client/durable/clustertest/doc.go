// Package clustertest tests the steps of package durable in a client.Handler, on clusters in virtual
// time. It has only tests. Package conformance tests them under durable.App.
package clustertest
