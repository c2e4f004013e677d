// Package pki derives a cluster's TLS and encryption keys from one shared secret.
//
// A [Key] is that secret. The CA key that signs node certificates and the gossip encryption key are
// derived from it. A [Node] issues its own certificate and verifies those of
// its peers. After a key rotation, the API serves a chain of cross-signed certificates that leads
// back to the earlier CAs, so that their clients keep working.
//
// This package only proves that a peer has the cluster key. Package node checks in the registry
// whether the peer is still a member.
//
// # Certificates
//
//   - Nodes communicate over TLS 1.3. Each node issues its own certificate, and verifies each peer's name
//     and cluster.
//   - The API presents a certificate from the same CA. Clients pin the hash of the CA's public key, so the
//     node's host name does not matter.
//   - Gossip and stored credentials are encrypted with AES-256-GCM.
//   - These certificates have no expiry, so no connection depends on a clock. Their private keys exist
//     only in memory, and a key rotation replaces them.
//
// With --tls-cert, clients that pin the cluster's fingerprint still get a certificate of the cluster's CA;
// they ask for it in the TLS handshake (ALPN). Invitations, gateways and the login command that "token
// create" prints therefore keep working. All other clients get the operator's certificate, so ca.pem is of
// no use to them.
package pki
