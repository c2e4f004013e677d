// Package advice formats the arguments of recommended commands, so that they are safe to paste into a POSIX shell.
package advice
