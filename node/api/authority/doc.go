// Package authority verifies a cluster's identity by its CA fingerprint: the hash of the public key
// that signs its nodes' certificates.
package authority
