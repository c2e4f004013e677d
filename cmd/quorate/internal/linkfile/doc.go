// Package linkfile creates the link files of a hub's sites.
//
// A hub returns a site's token only once, so an interruption between that response and the file would lose it.
// [Dir.Begin] therefore stores the request's ID first, in a hidden file, which is deleted once the link file is on disk.
// A repeated command sends the same ID, and the hub then replaces the token that no device can have.
package linkfile
