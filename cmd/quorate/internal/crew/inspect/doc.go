// Package inspect finds the parts of a change that a person must see before it is merged: weakened
// tests, secrets, build products, and source files that git ignores.
//
// It matches the conventions of common languages line by line, and runs nothing. It thus catches an
// agent's shortcuts, but is no defense against one that hides them. The same change always gets the same
// flags, so an acceptance stays valid. A flag never quotes a file's content.
//
// Ignored caches, and directories such as dist at the top of a package, count as build output. So does a
// file in build, bin or a compiled lib that is named like a tracked source or a bundle, or that existing
// code mentions.
package inspect
