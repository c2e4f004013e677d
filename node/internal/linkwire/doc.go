// Package linkwire has the rules that a link shares with its hub: compressed messages, short headers, payloads in
// parts, and idle connections.
package linkwire
