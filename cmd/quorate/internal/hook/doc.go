// Package hook handles the hook events of coding agents and git's pre-commit hook. It reserves the
// files that a session edits, checks its commands against the fleet's rules, and represents its
// work as a task that can be handed off.
//
// Each event runs in a new process, so a session's state is in a locked file in the user's cache
// directory. The hook fails open: an error or an unreachable cluster never blocks the agent.
package hook
