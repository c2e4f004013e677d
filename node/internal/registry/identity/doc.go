// Package identity manages agents' public keys, following the identity specification of Works With
// Agents (CC BY 4.0).
//
// [Identities] stores each agent's Ed25519 key in the control shard and verifies signatures on
// request. It also rotates, suspends and revokes keys. A change is authorized by an authenticated
// caller or, for rotation and revocation, by a signature from the key itself.
//
// Published clients differ in the exact bytes that they sign. See signedBy for the accepted
// encodings.
package identity
