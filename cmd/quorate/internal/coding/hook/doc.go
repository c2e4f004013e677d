// Package hook handles the hook events of coding agents and git's pre-commit hook. It reserves the
// files that a session edits, protects other agents' uncommitted work from its commands, checks
// those commands against the fleet's rules, and represents its work as a task that can be handed off.
//
// Each event runs in a new process, so a session's state is in a locked file in the user's cache
// directory. An error or an unreachable cluster never blocks an edit. A command that a rule may cover fails
// closed: it then needs the user's permission (effect.go).
//
// One function, conflicts, decides whether another agent holds a file. A session takes a file from
// another one only with proof, read under that session's lock, that it is dead or that the file has no
// uncommitted change and expects none. A dead session's files are saved in a snapshot first.
package hook
