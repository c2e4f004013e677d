// Package fastjson decodes the requests and encodes the responses that every task passes through.
//
// encoding/json runs a state machine for every byte of a payload, twice when it decodes, which is the largest cost of a
// batch. This package skips over payloads instead. Its results are exactly those of text.Decode and json.Marshal,
// to which it leaves every unusual case and every error. Fuzz tests compare them.
//
// A node decodes all other JSON input with [Strict] or [Lenient], which bound the memory of its lists.
package fastjson
