// Package authn manages API tokens and authenticates requests.
//
// [Service] caches the tokens from the local replica of the control shard, so authenticating a known
// token needs no RPC. The API servers call [Authenticator], which identifies the caller by token and cancels
// in-flight requests when that token expires or is revoked.
//
// A ticket is a signed substitute for a token that reads one task's stream and files, or with a scope only its
// progress. It ends with the token that created it.
//
// Package ops defines the permissions of each role. The cluster stores only the hash of a token.
package authn
