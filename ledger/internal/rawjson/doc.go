// Package rawjson reads and writes JSON without a library. A library's parser may change between releases, and replaying a
// log must always give the same result.
package rawjson
