// Package ledgertest supports the tests of the state machines with an in-memory checkpoint and journal, and with the
// arguments and output of golden scripts.
package ledgertest
