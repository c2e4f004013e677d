// Package dial opens the outbound connections of the credential proxy, webhooks, push notifications and remote
// agents. It decides whether a connection goes through an egress proxy, and filters addresses to prevent
// server-side request forgery.
//
// A guarded transport connects only to public addresses, which it checks after DNS resolution. That also
// holds with an egress proxy: the transport resolves the name itself and asks the proxy for a tunnel to the
// address that it checked. Callers decide which hosts are trusted, and so exempt.
//
// The egress proxy is given a host name only if that exact name is on the allowlist, or is the OTLP collector's.
package dial
