// Package cache bounds maps whose entries may be forgotten at any time.
package cache
