// Package stable encodes text the same way with every Go release.
//
// Digests of requests and steps are stored, and replicas must write identical audit records, although two releases of
// Quorate run side by side. Two encoders of the standard library do not keep their output:
//
//   - The verb %q escapes the characters that Go's Unicode tables lack, and the tables grow. Use [Appendf].
//   - json.Marshal has changed how it replaces invalid UTF-8. Use [JSON].
//
// Both functions follow Go 1.26, because stored data contains that output. [JSON] keeps Go 1.27's rules for struct
// tags and for the choice of a marshaler, because json.Unmarshal follows them too. With GOEXPERIMENT=nojsonv2, the
// standard library itself has Go 1.26's rules, also within a program's own marshalers.
package stable
