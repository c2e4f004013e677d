// Package releases lists the released commits and gives tests their source and
// binaries from the repository's history.
package releases
