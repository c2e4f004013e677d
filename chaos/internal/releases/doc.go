// Package releases lists the released commits. For tests, it extracts their source from the git history and
// builds their binaries.
package releases
