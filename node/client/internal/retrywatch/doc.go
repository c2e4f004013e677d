// Package retrywatch lets the caller of a client method observe the errors that the client retries.
package retrywatch
