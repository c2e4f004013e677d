// Package proxy forwards agents' HTTP calls and adds a secret that the agents never see.
//
// [Proxy.Serve] handles calls to /v1/proxy/NAME/PATH. It checks that the caller's agent may use the
// credential and that the credential allows the method and path. It then strips the caller's own
// credentials, adds the secret and streams in both directions.
//
// A secret is sent only to the credential's origin. The proxy rejects redirects to other origins
// and host names that resolve to non-public addresses.
//
// Calls are recorded in the audit log in batches.
package proxy
