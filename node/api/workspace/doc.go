// Package workspace describes where a coding agent works, and the context that it hands off.
//
// A coding agent's hook stores a [Workspace] in its session's manifest and in its session task's input.
// Nodes read it to keep unfinished work within its repository, and reservations within their working
// tree. It is supplied by agents, so it never grants access.
package workspace
