// Package kubernetes contains only the tests of the manifest in package/kubernetes.
//
// With -kubernetes DIR, the tests submit the manifest to a real API server. With -quorate BINARY
// and as root, they act as the kubelet and run its pods in network namespaces.
//
// # Coverage
//
// In ".ci/run kubernetes", a real kube-apiserver 1.34 validates the manifest with strict field validation
// and the restricted standard. A test program replaces the kubelet: it runs the binary in network
// namespaces with the manifest's arguments, variables, user, mounts and probes, changing IP addresses and
// late name resolution. It covers each procedure in docs/operate/kubernetes.md, a rolling restart and a restart of
// all pods.
//
// No real kubelet, container runtime, cluster DNS or storage driver took part. The image was not run, and
// scheduling, evictions and the client Service's load balancing were not exercised.
//
// # The manifest
//
//   - Service quorate: The API, on ready pods. The certificate is valid for the Service's names, each
//     pod's names and localhost. Add others, such as a different cluster domain, to --allow-host.
//   - Headless Service quorate-peers: Discovery. It includes pods that are not ready. Pod addresses may
//     change at any restart, also all at once.
//   - Startup and liveness probes: /healthz, which does not depend on other pods. A node has 10 minutes to
//     open its data.
//   - Readiness probe: /readyz: every shard has a leader, and a new or replaced pod has received its
//     replicas. A task shard without a quorum is ignored while another one works.
//   - Security context: Meets the restricted Pod Security Standard, with a read-only root file system.
//   - PodDisruptionBudget: Allows one eviction at a time.
//   - Anti-affinity: Requires one pod per Kubernetes node. Delete the rule for a single-node test cluster.
//   - Zones: Prefers an even spread over zones. QUORATE_ZONE sets the zone from the pod's label
//     topology.kubernetes.io/zone, which Kubernetes adds from 1.35 on. On older versions, add it with an
//     admission webhook.
//
// Empty pods bootstrap a new cluster only if there are QUORATE_BOOTSTRAP_EXPECT of them, and every pod in
// DNS has responded that it has no cluster.
package kubernetes
