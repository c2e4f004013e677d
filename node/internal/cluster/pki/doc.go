// Package pki derives a cluster's TLS and encryption keys from one shared secret.
//
// A [Key] is that secret. The CA key that signs node certificates and the gossip encryption key are
// derived from it. A [Node] issues its own certificate and verifies those of
// its peers. After a key rotation, the API serves a chain of cross-signed certificates that leads
// back to the earlier CAs, so that their clients keep working.
//
// This package only proves that a peer has the cluster key. Package node checks in the registry
// whether the peer is still a member.
package pki
