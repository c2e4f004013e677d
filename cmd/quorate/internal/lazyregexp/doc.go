// Package lazyregexp compiles regular expressions on first use. Every hook event starts a new process,
// which would otherwise compile the expressions of all commands.
package lazyregexp
