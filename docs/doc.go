// Package docs embeds the documentation pages for `quorate help`.
package docs

import "embed"

// Pages holds the Markdown pages, by path. README.md lists them.
//
//go:embed *.md reference/*.md
var Pages embed.FS
