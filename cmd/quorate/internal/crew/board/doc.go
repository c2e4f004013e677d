// Package board is a person's side of a crew: it names a repository's backlog, parses backlog files,
// adds tasks, answers their questions and prints the report.
//
// [backlog.ItemOf] decides the status of a task. Text from tasks and agents is untrusted, and is
// escaped before it reaches a terminal. [Parse] drops no text without listing it, and [Add] may be repeated:
// the idempotency key of a task is a digest of its text.
//
// # Mixed forms
//
// A file whose tasks have different forms adds nothing. These files count as mixed:
//
//   - Only some lists have IDs, bold titles, verbs such as Fix, or a heading such as Tasks.
//   - Headings differ in level or numbering, or only some have text or verbs.
//   - Plain lines are mixed with paragraphs.
//   - A list may also be the details of one task, if its heading has over five words or its fields repeat in another
//     section.
package board
