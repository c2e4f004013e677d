// Package tally counts how often each rule of a checker was checked, so that a run can show which rules it has left
// untested.
//
// A rule counts as checked only when its premise occurred and the check could have failed. For example, "an effect
// happens at most once" counts for each effect that happened, and not for each task that was submitted.
//
// Each checker owns a [Tally] and declares its rules there, so a rule that was never checked appears with 0. A rule's
// full name is CHECKER/RULE, where RULE is the name under which a violation is reported.
package tally
