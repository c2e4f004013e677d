// Package docs embeds the documentation pages for `quorate help`.
package docs

import "embed"

// Pages holds the Markdown pages, by path. Each group of pages has a folder, and README.md lists them all.
//
//go:embed *.md start/*.md understand/*.md develop/*.md coding/*.md govern/*.md operate/*.md reference/*.md
var Pages embed.FS
