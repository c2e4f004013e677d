// Package backlog defines the tasks of a crew: their input, checkpoint and result. The runner writes
// them, and the command line and the console read them.
//
// A backlog is the set of tasks with the action [Action] and one target, which names the repository.
package backlog
