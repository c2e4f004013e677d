// Package manual provides shell completion, man pages and the search and rendering of the documentation.
//
// Commands, flags and help text come from kong's model of the command line, so completion and man
// pages pick up new commands automatically.
package manual
