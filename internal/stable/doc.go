// Package stable encodes text the same way with every Go release.
//
// Digests of requests and steps are stored, and replicas must write identical audit records, although two releases of
// Quorate run side by side. Two encoders of the standard library do not keep their output:
//
//   - The verb %q escapes the characters that Go's Unicode tables lack, and the tables grow. Use [Appendf].
//   - json.Marshal has changed how it replaces invalid UTF-8. Use [JSON].
//
// Both functions follow Go 1.26, because stored data contains that output.
package stable
