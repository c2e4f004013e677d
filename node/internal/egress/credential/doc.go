// Package credential stores secrets that agents use through the proxy but never see.
//
// A secret is encrypted with a key derived from the cluster key before it enters the log. Each node
// decrypts it on first use and caches it in memory. During a key rotation, the control shard leader
// re-encrypts every secret before the old key is retired.
//
// The ciphertext is bound to the credential's name, origin and header, so changing the origin or
// header requires providing the secret again.
//
// A credential or budget that a fleet's administrator stores is fleet-managed. Every other one can be
// changed only by a cluster administrator, even if it names a fleet. Names are unique in the cluster.
//
// # Updates
//
// Concurrent updates do not undo each other: the loser of a race is applied again, and fails with revision_conflict
// after 16 losses. You can put back a credential or budget as the API lists it. Read-only fields are ignored.
package credential
