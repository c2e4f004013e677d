// Package board is a person's side of a crew: it names a repository's backlog, reads its tasks and
// prints the report.
//
// [backlog.ItemOf] decides the status of a task. Text from tasks and agents is untrusted, and is
// escaped before it reaches a terminal.
package board
