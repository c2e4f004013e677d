// Package stopping lets a worker tell its session that its drain has begun, and package durable why it has stopped a
// handler.
package stopping
