// Package metering determines the cost of a proxied call: a [Quote] from the request before the
// call, and a [Charge] from the response after it. It makes no admission decisions and stores nothing.
package metering
