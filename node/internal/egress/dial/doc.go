// Package dial filters the addresses of outbound connections, to prevent server-side request
// forgery. The credential proxy, webhooks, push notifications and remote agents all use it.
//
// Callers must check the address that they connect to, after DNS resolution. They decide which
// explicitly configured hosts are exempt.
package dial
