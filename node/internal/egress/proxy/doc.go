// Package proxy forwards agents' HTTP calls and adds a secret that the agents never see.
//
// [Proxy.Serve] handles calls to /v1/proxy/NAME/PATH. It checks that the caller's agent may use the
// credential and that the credential allows the method and path. It then strips the caller's own
// credentials, adds the secret and streams in both directions. Only a model request is read first, for
// its quote; package metering determines that and the charge.
//
// A secret is sent only to the credential's origin. The proxy follows a redirect to another origin only
// if a rule allows it, and without the secret. Host names must resolve to public addresses unless they are on
// the allowlist.
//
// If an origin asks clients to back off, all nodes hold back the calls for that model until a probe succeeds.
// A [Drain] lets calls finish before a node stops.
//
// Calls are recorded in the audit log in batches.
package proxy
