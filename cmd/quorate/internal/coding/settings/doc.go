// Package settings edits other programs' settings files while preserving comments, order and
// whitespace.
//
// It supports TOML tables and JSON with comments and trailing commas. It rejects a document that it
// cannot parse completely, so that no file is corrupted. It works on byte slices; callers do the
// file I/O.
package settings
