// Package limiter limits a node's open connections and long-lived requests (streams, sessions, long
// polls and event subscriptions). Each has a total limit and a per-client limit. Neither many idle
// clients nor one greedy client can then lock others out, and file descriptors remain available for
// storage.
//
// [Limiter] counts requests by host and by identity. [Listen] counts connections by host, before
// reading from them. A rejected client receives an error that names the limit and allows a retry.
// [Drain] counts the requests that a stopping node lets finish.
//
// # Goroutines
//
// A Listener owns one goroutine per rejected connection, which sends the error response. It exits
// after responding, after 2 s, or on Close.
package limiter
