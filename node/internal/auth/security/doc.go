// Package security decides which cluster key a node uses, whether its API
// authenticates callers, and which listeners may be outside loopback.
//
// [Decide] is the only place that makes this decision. Start, join and restore
// call it with the [State] of a data directory and the operator's [Options].
//
// # Invariants
//
//   - Omitting an option or losing a file never weakens authentication.
//   - A key is checked against the recorded fingerprints before it is stored.
//   - Decide does no I/O, so a refusal changes nothing.
//
// # Tests
//
//   - A caller cannot act under another name. Run
//     "go test -tags integration,e2e ./node/internal/auth/e2etest ./node/internal/auth/clustertest
//     ./node/internal/nodetest/guarantees -run 'Token|IdentifiesCaller'".
//   - No operation or protocol shows or changes another fleet's data, and each works for the fleet's own token. Run
//     "go test -tags integration ./node/internal/server/catalog -run Fleet".
//   - Key rotation and node invitations work in a running cluster. Run
//     "go test -tags e2e ./node/internal/auth/e2etest -run 'KeyRotation|InvitedNode'".
//   - Agent signatures are verified. Run
//     "go test -tags integration ./node/internal/registry/clustertest ./node/internal/registry/identity -run
//     'AgentIdentity|Sign'".
//   - Only nodes with the cluster key can join. Run "go test -tags e2e ./node ./node/internal/cluster/pki
//     ./node/internal/cluster/peer -run 'ClusterKey|JoinWithKey|ListenerSecurity|Guard|MutualAuthentication'".
//   - Client certificates identify callers, and certificate files are reloaded. Run
//     "go test -tags e2e ./node/internal/auth/e2etest ./node/internal/cluster/pki -run 'Certificate|Files'".
//   - curl, nginx, Python, Node.js and Prometheus keep working through key rotations. Agents and event streams work
//     behind nginx. Run "go test -tags e2e ./chaos/e2e/interop -args -quorate $PWD/bin/quorate".
//   - Embedded nodes, the Go client and the CLI support TLS. Run
//     "go test -tags e2e ./node/internal/auth/e2etest ./cmd/quorate -run TLS".
package security
