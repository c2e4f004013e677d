// Package docs embeds the documentation pages for `quorate help`.
package docs

import "embed"

// Pages holds the Markdown pages, by file name.
//
//go:embed *.md
var Pages embed.FS
