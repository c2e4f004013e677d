// Package stopping lets a worker tell its session that its drain has begun.
package stopping
