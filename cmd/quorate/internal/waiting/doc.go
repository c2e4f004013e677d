// Package waiting tells the user why a command has been waiting for two seconds.
//
// It observes retried and unanswered requests through the command's context, so they need no code in
// the command. A command that waits on purpose gives its reason to [For].
package waiting
