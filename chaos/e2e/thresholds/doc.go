// Package thresholds tests the documented size thresholds against the quorate binary.
//
// A size often selects another code path, such as the payload store or a temporary file, and flags change the limits
// of the layers that a value passes. In-process tests configure those layers themselves, so they can pass while
// "quorate start" fails. These tests therefore use only flags and the public API.
//
// Each case runs at its threshold and one unit above, under the defaults, the edge preset, and the smallest and
// largest --max-payload. The sizes are copied from docs/reference/limits.md and not from the product's constants, so
// that a changed limit fails a test. Totals that take a gibibyte of traffic to reach are left to unit tests.
//
// To run one case:
//
//	go test -tags e2e ./chaos/e2e/thresholds -run TestThresholds/edge/signal
package thresholds
