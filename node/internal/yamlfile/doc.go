// Package yamlfile is the only caller of the YAML parser. It adds YAML's limits to those of
// package textfile, for blueprints, manifests, rule packs and configuration files alike.
//
// A document is checked three times, each before the step that could be costly: its text before
// it is split into tokens, its shape before it is parsed, and its size with all aliases
// expanded before it is decoded. A panic in the parser becomes an error.
package yamlfile
