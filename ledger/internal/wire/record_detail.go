package wire

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
)

// Some facts of an audit record are only in its detail. Records are hashed and kept for years, so these texts must never
// change. This file keeps each writer beside its parser; ledger/record_detail.go exports the parsers that nodes need.
// A new fact belongs in a field of the record.

const refusalPrefix = "refused by "

// RefusalDetail describes a result that a gate or a check has refused.
func RefusalDetail(by, reason string) string { return refusalPrefix + by + ", " + reason }

// IsRefusalDetail reports whether a detail starts with a [RefusalDetail].
func IsRefusalDetail(detail string) bool { return strings.HasPrefix(detail, refusalPrefix) }

// ErrorDigestPrefix precedes the hexadecimal digest that a detail has in place of an error's text.
const ErrorDigestPrefix = "error sha256:"

// ErrorDigestDetail stands for the error with the given digest.
func ErrorDigestDetail(digest [32]byte) string {
	return ErrorDigestPrefix + hex.EncodeToString(digest[:])
}

var errorDigest = regexp.MustCompile(ErrorDigestPrefix + `[0-9a-f]{64}`)

// ReplaceErrorDigests passes the digest of each [ErrorDigestDetail] in a detail through replace.
func ReplaceErrorDigests(detail string, replace func([32]byte) [32]byte) string {
	return errorDigest.ReplaceAllStringFunc(detail, func(s string) string {
		digest, _ := hex.DecodeString(s[len(ErrorDigestPrefix):]) // the pattern admits only hexadecimal digits
		return ErrorDigestDetail(replace([32]byte(digest)))
	})
}

const lossFormat = "history after %d is lost: "

// LossDetail describes the loss of a shard's log entries after a ledger time.
func LossDetail(fromMillis int64, cause string) string {
	return fmt.Sprintf(lossFormat, fromMillis) + cause
}

// ParseLossDetail returns the time in a [LossDetail], or 0 for the detail from before format 4, which has none.
func ParseLossDetail(detail string) (fromMillis int64) {
	_, _ = fmt.Sscanf(detail, lossFormat, &fromMillis) // a mismatch leaves 0
	return fromMillis
}

// ResourceDetail names a resource. A note may follow it.
func ResourceDetail(kind, name string) string { return kind + "/" + name }

// ParseResourceDetail returns the kind in a [ResourceDetail].
func ParseResourceDetail(detail string) (kind string) {
	kind, _, _ = strings.Cut(detail, "/")
	return kind
}

// IdentityStateDetail describes a change of an identity's status.
func IdentityStateDetail(status, reason string) string { return status + ": " + reason }

// ParseIdentityStateDetail returns the status in an [IdentityStateDetail].
func ParseIdentityStateDetail(detail string) (status string) {
	status, _, _ = strings.Cut(detail, ":")
	return status
}

// CertificateDetail is the detail of a certificate's record. Model may be empty.
type CertificateDetail struct {
	Tier           string
	EndMillis      int64
	ForVersion     bool // the certificate is bound to Version
	Version, Model string
}

const (
	versionInfix = " for version "
	modelInfix   = " with model "
)

// String returns the text that the record stores.
func (c CertificateDetail) String() string {
	detail := fmt.Sprintf("%s until %d", c.Tier, c.EndMillis)
	if c.ForVersion {
		detail += versionInfix + c.Version
	}
	if c.Model != "" {
		detail += modelInfix + c.Model
	}
	return detail
}

// ParseCertificateDetail is the inverse of [CertificateDetail.String].
func ParseCertificateDetail(detail string) (c CertificateDetail, ok bool) {
	fields, _ := fmt.Sscanf(detail, "%s until %d"+versionInfix+"%s", &c.Tier, &c.EndMillis, &c.Version)
	c.ForVersion = strings.Contains(detail, versionInfix)
	_, c.Model, _ = strings.Cut(detail, modelInfix)
	return c, fields >= 2
}

// ChildStateError is the stored error of a step whose child has ended in the given state without an error of its own.
// No field says so, and the text is part of the replicated state, so it is as frozen as a record's detail.
func ChildStateError(state string) string { return "the child task is " + state }
