// Package kubernetes contains only the tests of the manifest in package/kubernetes.
//
// With -kubernetes DIR, the tests submit the manifest to a real API server. With -quorate BINARY
// and as root, they act as the kubelet and run its pods in network namespaces.
package kubernetes
