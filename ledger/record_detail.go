package ledger

import "github.com/quorate/quorate/ledger/internal/wire"

// These names let package node read a record's Detail, and a step's error. Each parser is beside its writer, in internal/wire/record_detail.go.

// ErrorDigestPrefix precedes the hexadecimal SHA-256 that a record's detail has in place of an error's text.
const ErrorDigestPrefix = wire.ErrorDigestPrefix

// IsRefusalDetail reports whether the detail of a [VerbFail] or [VerbChecked] record says that a gate refused the result.
func IsRefusalDetail(detail string) bool { return wire.IsRefusalDetail(detail) }

// ResourceKindInDetail returns the kind of resource in the detail of a [VerbResourcePut] or [VerbResourceDelete] record.
func ResourceKindInDetail(detail string) string { return wire.ParseResourceDetail(detail) }

// IdentityStatusInDetail returns the new status in the detail of a [VerbIdentityState] record.
func IdentityStatusInDetail(detail string) string { return wire.ParseIdentityStateDetail(detail) }

// IsChildStateError reports whether the error of a failed step only repeats the final state of its child, because the
// child had no error of its own.
func IsChildStateError(stepError, state string) bool { return stepError == wire.ChildStateError(state) }
