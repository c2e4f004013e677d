// Package repopath normalizes repository names and file paths.
//
//	[Repository]  maps every clone URL of a repository to one name, such as github.com/acme/shop
//	[Paths]       normalizes files and patterns relative to the root of the working tree
//
// Nodes, the CLI and hooks all use this package, so that agents agree on the name of a file.
// Both functions are idempotent. The ledger decides whether two patterns overlap.
package repopath
