// Package advicetest follows the commands that "quorate doctor" and "quorate task why" recommend. It has only tests.
//
// Each case causes a problem in a virtual-time cluster, cuts the command out of the real binary's output, replaces its
// upper-case placeholders, and runs it in a shell. A command that changes something must cure the cause, and a command
// that reads must show it.
//
// TestAdvice then finds every recommended command in the source, and fails for one that no case has run. The list
// notFollowed has the exceptions and their reasons.
package advicetest
