// Package hostmemory finds out how much memory this process may use.
package hostmemory
