// Package linkwire has the encodings that a link shares with its hub: compressed messages, and payloads in parts.
package linkwire
