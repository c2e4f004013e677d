// Package process finds the coding agent process that called a hook, and later tells whether it has exited.
//
// A process is identified by its PID, start time, host, boot and PID namespace, so a reused PID is not mistaken
// for it. [ID.Dead] returns true only with proof: a process on another host, in another namespace or on an
// unsupported platform is never dead.
//
// The search skips any shells between the agent and the hook. The process must have the agent's name, such
// as claude, or have sent at least two of the session's events. Linux and macOS are supported.
package process
