// Package shell analyses a shell line without running it. [Parse] lists the commands that the line may run, and
// the methods of [Script] derive their external effects, the files that they write and their git operations.
//
// The analysis covers both branches of every condition. It follows variables, functions and working directories
// that the line itself defines, but it does not open existing scripts or build files. It prevents mistakes and is not
// a security boundary. A line that cannot be analysed completely has an error, and is never reported as harmless.
package shell
