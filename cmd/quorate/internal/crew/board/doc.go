// Package board is a person's side of a crew: it names a repository's backlog, parses backlog files,
// adds tasks, answers their questions and prints the report.
//
// [backlog.ItemOf] decides the status of a task. Text from tasks and agents is untrusted, and is
// escaped before it reaches a terminal. [Parse] drops no text without listing it, and [Add] may be repeated:
// the idempotency key of a task is a digest of its text.
//
// # Guesses
//
// Only open checkboxes and issues are certain to be tasks. Without --split, any other task is a guess: a person
// confirms it, and a script gets a warning. The guesses and their word lists are frozen, because scripts depend on
// them. The remedy for a misread file is --split, not another pattern.
package board
